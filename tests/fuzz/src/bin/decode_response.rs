//! The responses that a mirror reads from its source: decoding must neither panic nor allocate much memory. The input
//! is the API key, the version and the frame.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ottla_fuzz::memory::with_little_memory;
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::messages::*;
use ottla_protocol::{api, declared};

fn decode<R: Request>(api_key: u8, version: u8, frame: &[u8]) {
    if R::KEY != i16::from(api_key) {
        return;
    }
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
        decode::<OffsetFetchRequest>,
        decode::<SaslAuthenticateRequest>,
        decode::<SaslHandshakeRequest>,
        decode::<declared::describe_share_group_offsets::DescribeShareGroupOffsetsRequest>,
    ];
    if let [api_key, version, frame @ ..] = data {
        for decode in decoders {
            with_little_memory(|| decode(*api_key, *version, frame));
        }
    }
});
