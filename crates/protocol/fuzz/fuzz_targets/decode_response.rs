//! The responses that a mirror reads from its source: decoding must neither panic nor allocate more than
//! `-malloc_limit_mb`.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::messages::*;
use ottla_protocol::{api, declared};

fn decode<R: Request>(version: u8, frame: &[u8]) {
    let version = i16::from(version).clamp(R::VERSIONS.min, R::VERSIONS.max);
    let _ = api::decode_response::<R>(&mut Bytes::copy_from_slice(frame), version);
}

fuzz_target!(|data: &[u8]| {
    let decoders = [
        decode::<ApiVersionsRequest>,
        decode::<DescribeConfigsRequest>,
        decode::<FetchRequest>,
        decode::<ListGroupsRequest>,
        decode::<ListOffsetsRequest>,
        decode::<MetadataRequest>,
        decode::<SaslAuthenticateRequest>,
        decode::<SaslHandshakeRequest>,
        decode::<declared::describe_share_group_offsets::DescribeShareGroupOffsetsRequest>,
        decode::<declared::offset_fetch::OffsetFetchRequest>,
    ];
    if let [api, version, frame @ ..] = data {
        decoders[usize::from(*api) % decoders.len()](*version, frame);
    }
});
