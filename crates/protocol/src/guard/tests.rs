use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, OffsetCommitRequest, RequestKind};
use kafka_protocol::protocol::{Encodable, Request, StrBytes};
use proptest::prelude::*;

use super::*;
use crate::legacy;
use crate::schema::ApiMessage;
use crate::testing::{Random, add_to_corpus, seeds};

/// Writes random messages according to their shapes. If a shape is wrong, the generated codec fails or reads something
/// else.
struct Author {
    random: Random,
    version: i16,
    flexible: bool,
    out: Vec<u8>,
}

impl Author {
    fn write(shape: &Shape, version: i16, seed: u64) -> Vec<u8> {
        let mut author = Self {
            random: Random(seed),
            version,
            flexible: version >= shape.flexible,
            out: Vec::new(),
        };
        author.structure(shape.fields);
        author.out
    }

    fn structure(&mut self, fields: &'static [Field]) {
        let in_version = |field: &&Field| field.is_in(self.version);
        let present: Vec<&Field> = fields.iter().filter(in_version).collect();
        for field in present.iter().filter(|field| field.tag.is_none()) {
            self.field(field);
        }
        if self.flexible {
            let mut tagged: Vec<&Field> = present
                .into_iter()
                .filter(|field| field.tag.is_some())
                .collect();
            tagged.sort_by_key(|field| field.tag);
            self.tags(&tagged);
        }
    }

    /// As [`Self::structure`], for fields of a table. Tagged fields are omitted.
    fn declared(&mut self, fields: &'static [FieldSchema]) {
        let version = self.version;
        for field in fields.iter().filter(|field| field.tag.is_none()) {
            if field.since <= version && version <= field.until {
                self.value(&field.kind);
            }
        }
        if self.flexible {
            self.tags(&[]);
        }
    }

    fn value(&mut self, kind: &'static schema::Kind) {
        use schema::Kind::{Array, Nullable, Scalar, Struct};
        match kind {
            Scalar("string") => self.text(),
            Scalar(_) => match kind.fixed_len() {
                Some(len) => self.fixed(len),
                None => self.long_len(0),
            },
            Nullable(Struct { fields, .. }) => match self.random.below(2) {
                0 => self.out.push(0xff),
                _ => {
                    self.out.push(1);
                    self.declared(fields);
                }
            },
            Nullable(kind) => self.value(kind),
            Struct { fields, .. } => self.declared(fields),
            Array(element) => {
                let count = self.random.below(4) as usize;
                self.long_len(count);
                (0..count).for_each(|_| self.value(element));
            }
        }
    }

    fn tags(&mut self, tagged: &[&'static Field]) {
        // Sometimes an unknown tag.
        let unknown = self.random.below(4) == 0;
        varint::put_u32(&mut self.out, tagged.len() as u32 + u32::from(unknown));
        for field in tagged {
            let outer = std::mem::take(&mut self.out);
            self.field(field);
            let content = std::mem::replace(&mut self.out, outer);
            varint::put_u32(&mut self.out, field.tag.unwrap());
            varint::put_u32(&mut self.out, content.len() as u32);
            self.out.extend_from_slice(&content);
        }
        if unknown {
            varint::put_u32(&mut self.out, 1000);
            self.out.extend_from_slice(&[3, b'x', b'y', b'z']);
        }
    }

    fn field(&mut self, field: &'static Field) {
        match &field.kind {
            // Ends in 1, which is true as a boolean. No field has this value as its default; the codec would omit it
            // from the tagged fields.
            Kind::Fixed(len) => self.fixed(*len),
            Kind::Text => self.text(),
            Kind::Blob => {
                let len = self.random.below(40) as usize;
                self.long_len(len);
                self.out.extend(std::iter::repeat_n(0xab, len));
            }
            Kind::Structure(fields) => self.structure(fields),
            Kind::Optional(fields) => match self.random.below(2) {
                0 => self.out.push(0xff),
                _ => {
                    self.out.push(1);
                    self.structure(fields);
                }
            },
            Kind::Array { element, .. } => {
                let count = self.random.below(4) as usize;
                self.long_len(count);
                for _ in 0..count {
                    match element {
                        Element::Fixed(len) => self.fixed(*len),
                        Element::Text => self.text(),
                        Element::Structure(fields) => self.structure(fields),
                    }
                }
            }
        }
    }

    fn fixed(&mut self, len: usize) {
        self.out.extend(std::iter::repeat_n(1, len));
    }

    fn text(&mut self) {
        let len = 1 + self.random.below(20) as usize;
        if self.flexible {
            varint::put_u32(&mut self.out, len as u32 + 1);
        } else {
            self.out.extend_from_slice(&(len as i16).to_be_bytes());
        }
        self.out.extend(std::iter::repeat_n(b't', len));
    }

    fn long_len(&mut self, len: usize) {
        if self.flexible {
            varint::put_u32(&mut self.out, len as u32 + 1);
        } else {
            self.out.extend_from_slice(&(len as i32).to_be_bytes());
        }
    }
}

/// Every API and version that the generated codec can decode: all except ListOffsets 0 and the versions that are
/// converted first. `ApiKey::valid_versions` cannot be used, because it includes versions that the codec rejects.
fn decodable() -> Vec<(&'static Shape, i16)> {
    let legacy = |shape: &Shape, version| {
        legacy::find(shape.api_key, version).is_some() || (shape.api_key, version) == (2, 0)
    };
    let versions =
        |shape: &'static Shape| (shape.oldest..=shape.newest).map(move |version| (shape, version));
    let all = shapes::ALL.iter().copied().flat_map(versions);
    all.filter(|(shape, version)| !legacy(shape, *version))
        .collect()
}

fn any_request() -> impl Strategy<Value = (i16, i16, Vec<u8>)> {
    let author = |((shape, version), seed): ((&'static Shape, i16), u64)| {
        (shape.api_key, version, Author::write(shape, version, seed))
    };
    (prop::sample::select(decodable()), any::<u64>()).prop_map(author)
}

fn decode(api_key: i16, version: i16, body: &[u8]) -> Result<(RequestKind, usize), String> {
    let mut body = Bytes::copy_from_slice(body);
    let decoded = RequestKind::decode(ApiKey::try_from(api_key).unwrap(), &mut body, version);
    decoded
        .map(|request| (request, body.len()))
        .map_err(|error| error.to_string())
}

/// Hand the first requests of each version to the fuzzer, behind a header without a client id.
fn add_request_to_corpus(api_key: i16, version: i16, seed: u64, body: &[u8]) {
    let prefix = [api_key, version, 0, 0, -1].map(i16::to_be_bytes).concat();
    let has_tags = request_header_version(api_key, version) == Some(2);
    let tags: &[u8] = if has_tags { &[0] } else { &[] };
    if seed < 3 {
        add_to_corpus("decode_request", &[&prefix, tags, body]);
    }
}

#[test]
fn shapes_match_the_generated_codec() {
    for (shape, version) in decodable() {
        for seed in seeds(20) {
            let name = ApiKey::try_from(shape.api_key).unwrap();
            let body = Author::write(shape, version, seed);
            add_request_to_corpus(shape.api_key, version, seed, &body);
            assert_eq!(
                check(shape.api_key, version, &body),
                Ok(()),
                "{name:?} {version} seed {seed}"
            );
            let mut walk = Walk::new(&body, version, version >= shape.flexible);
            walk.structure(shape.fields).unwrap();
            assert!(
                walk.left.is_empty(),
                "{name:?} {version} seed {seed}: the guard left bytes unread"
            );

            let (request, left) = decode(shape.api_key, version, &body).unwrap_or_else(|error| {
                panic!("{name:?} {version} seed {seed}: {error}\n{body:?}")
            });
            assert_eq!(
                left, 0,
                "{name:?} {version} seed {seed}: the codec left bytes unread"
            );
            let mut encoded = BytesMut::new();
            request.encode(&mut encoded, version).unwrap();
            assert_eq!(encoded, body, "{name:?} {version} seed {seed}: {request:?}");
        }
    }
}

/// Checks that guard and codec agree on a request with a table, and returns its API key.
fn declared_matches_codec<R: ApiMessage + Request + PartialEq + std::fmt::Debug>() -> i16 {
    let schema = R::SCHEMA;
    for (version, seed) in (schema.low..=schema.high).flat_map(|v| seeds(20).map(move |s| (v, s))) {
        let mut author = Author {
            random: Random(seed),
            version,
            flexible: version >= schema.flexible_from,
            out: Vec::new(),
        };
        author.declared(schema.fields);
        add_request_to_corpus(R::KEY, version, seed, &author.out);
        let context = format!("{} {version} seed {seed}", schema.name);
        assert_eq!(check(R::KEY, version, &author.out), Ok(()), "{context}");
        let mut walk = Walk::new(&author.out, version, author.flexible);
        walk.declared(schema.fields).unwrap();
        assert!(
            walk.left.is_empty(),
            "{context}: the guard left bytes unread"
        );
        let mut body = Bytes::from(author.out);
        let request =
            R::decode(&mut body, version).unwrap_or_else(|error| panic!("{context}: {error}"));
        assert!(body.is_empty(), "{context}: the codec left bytes unread");
        let mut encoded = BytesMut::new();
        request.encode(&mut encoded, version).unwrap();
        let again = R::decode(&mut encoded.freeze(), version).unwrap();
        assert_eq!(request, again, "{context}");
    }
    R::KEY
}

#[test]
fn tables_match_their_codec() {
    use declared::*;
    let checked = [
        declared_matches_codec::<broker_heartbeat::BrokerHeartbeatRequest>(),
        declared_matches_codec::<describe_log_dirs::DescribeLogDirsRequest>(),
        declared_matches_codec::<share_acknowledge::ShareAcknowledgeRequest>(),
        declared_matches_codec::<share_fetch::ShareFetchRequest>(),
        declared_matches_codec::<streams_group_describe::StreamsGroupDescribeRequest>(),
        declared_matches_codec::<streams_group_heartbeat::StreamsGroupHeartbeatRequest>(),
        declared_matches_codec::<
            streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest,
        >(),
        declared_matches_codec::<share_group_heartbeat::ShareGroupHeartbeatRequest>(),
        declared_matches_codec::<share_group_describe::ShareGroupDescribeRequest>(),
        declared_matches_codec::<initialize_share_group_state::InitializeShareGroupStateRequest>(),
        declared_matches_codec::<read_share_group_state::ReadShareGroupStateRequest>(),
        declared_matches_codec::<write_share_group_state::WriteShareGroupStateRequest>(),
        declared_matches_codec::<delete_share_group_state::DeleteShareGroupStateRequest>(),
        declared_matches_codec::<read_share_group_state_summary::ReadShareGroupStateSummaryRequest>(
        ),
        declared_matches_codec::<describe_share_group_offsets::DescribeShareGroupOffsetsRequest>(),
        declared_matches_codec::<alter_share_group_offsets::AlterShareGroupOffsetsRequest>(),
        declared_matches_codec::<delete_share_group_offsets::DeleteShareGroupOffsetsRequest>(),
    ];
    let all: Vec<_> = declared::ALL.iter().map(DeclaredApi::key).collect();
    assert_eq!(checked[..], all);
}

#[test]
fn converted_requests_can_be_decoded() {
    let rewritten = shapes::ALL
        .iter()
        .flat_map(|shape| [(*shape, 0), (*shape, 1)]);
    let rewritten =
        rewritten.filter(|(shape, version)| legacy::find(shape.api_key, *version).is_some());
    for (shape, version) in rewritten {
        for seed in seeds(20) {
            let name = ApiKey::try_from(shape.api_key).unwrap();
            let body = Author::write(shape, version, seed);
            assert_eq!(check(shape.api_key, version, &body), Ok(()), "{name:?}");
            add_request_to_corpus(shape.api_key, version, seed, &body);
            // These bytes follow the message and are not part of it.
            let mut body = Bytes::from([body, vec![0xee]].concat());
            let (whole, codec_version) =
                legacy::rewrite_request(shape.api_key, version, &mut body).unwrap();
            let (_, left) = decode(shape.api_key, codec_version, &whole).unwrap_or_else(|error| {
                panic!("{name:?} {version} seed {seed}: {error}\n{whole:?}")
            });
            assert!(
                left + body.len() == 1,
                "{name:?} {version} seed {seed}: {left}"
            );
        }
    }
}

#[test]
fn requests_without_a_shape_are_rejected() {
    for shape in shapes::ALL {
        let unknown = [shape.oldest - 1, shape.newest + 1, i16::MAX, i16::MIN];
        for version in unknown
            .into_iter()
            .filter(|version| declared::find(shape.api_key, *version).is_none())
        {
            let unknown = GuardError::UnknownApi {
                api_key: shape.api_key,
                api_version: version,
            };
            assert_eq!(check(shape.api_key, version, &[0; 64]), Err(unknown));
        }
    }
    for api_key in [-1, 4, 52, 95, i16::MAX, i16::MIN] {
        assert!(
            matches!(
                check(api_key, 0, &[0; 64]),
                Err(GuardError::UnknownApi { .. })
            ),
            "{api_key}"
        );
    }
}

#[test]
fn the_error_names_the_array_with_too_large_a_count() {
    let rejected = check(3, 1, &[0x7f, 0xff, 0xff, 0xff]);
    assert_eq!(
        rejected,
        Err(GuardError::Count {
            field: "topics",
            count: 0x7fff_ffff,
            left: 0
        })
    );
    assert_eq!(
        rejected.unwrap_err().to_string(),
        "topics declares 2147483647 elements, but only 0 bytes remain"
    );
}

#[test]
fn null_is_accepted_only_in_versions_that_allow_it() {
    // Metadata: null for the topics, then one topic with a null name.
    let null_topics = |version| match version {
        9.. => vec![0],
        _ => vec![0xff; 4],
    };
    let null_name = |version| match version {
        10.. => [&[2][..], &[0; 16], &[0, 0]].concat(),
        9.. => vec![2, 0, 0],
        _ => vec![0, 0, 0, 1, 0xff, 0xff],
    };
    // Three booleans, and no tagged fields.
    let checked = |version, mut body: Vec<u8>| {
        body.extend([0; 4]);
        check(3, version, &body)
    };
    for version in 0..=13 {
        let expected = match version {
            0 => Err(GuardError::Null("topics")),
            _ => Ok(()),
        };
        assert_eq!(checked(version, null_topics(version)), expected);
        let expected = match version {
            ..10 => Err(GuardError::Null("name")),
            _ => Ok(()),
        };
        assert_eq!(checked(version, null_name(version)), expected);
    }
}

#[test]
fn the_memory_for_small_elements_is_limited() {
    // 18 bytes of Metadata 1 need more than 100 bytes in memory. Thousands of topics are accepted, millions are not.
    let metadata = |count: i32| {
        let mut body = count.to_be_bytes().to_vec();
        body.extend((0..count).flat_map(|_| [0, 0]));
        body
    };
    assert_eq!(check(3, 1, &metadata(20_000)), Ok(()));
    assert_eq!(
        check(3, 1, &metadata(1_000_000)),
        Err(GuardError::Memory("topics"))
    );
}

#[test]
fn offsets_are_not_committed_for_a_group_id_that_cannot_be_stored() {
    let checked = |len| {
        let group = StrBytes::from_string("g".repeat(len));
        let request = OffsetCommitRequest::default().with_group_id(group.into());
        let mut body = BytesMut::new();
        request.encode(&mut body, 9).unwrap();
        check(OffsetCommitRequest::KEY, 9, &body)
    };
    assert_eq!(checked(32_767), Ok(()));
    assert_eq!(checked(32_768), Err(GuardError::Length("group_id")));
}

#[test]
fn a_tagged_field_with_a_wrong_size_is_rejected() {
    // Fetch 12 without topics and forgotten topics, rack "", then tag 0 (cluster id) with 2 bytes and a declared size
    // of 9.
    let mut body = vec![0; 4 + 13 + 8];
    body.extend_from_slice(&[1, 1, 1, 1, 0, 2, 2, b'c']);
    assert_eq!(check(1, 12, &body), Ok(()));
    body[25 + 5] = 9;
    assert_eq!(check(1, 12, &body), Err(GuardError::TagSize("cluster_id")));
}

#[test]
fn only_requests_with_records_or_lists_may_be_large() {
    const CONFIGURED: usize = 100 << 20;
    assert_eq!(frame_max(0, CONFIGURED), CONFIGURED);
    assert_eq!(frame_max(18, CONFIGURED), USUAL_FRAME_MAX);
    assert_eq!(frame_max(12, 1000), 1000);
    assert_eq!(frame_max(9999, CONFIGURED), USUAL_FRAME_MAX);
}

proptest! {
    #[test]
    fn a_truncated_message_is_rejected((api_key, version, body) in any_request(), at in any::<prop::sample::Index>()) {
        prop_assume!(!body.is_empty());
        let cut = &body[..at.index(body.len())];
        prop_assert!(check(api_key, version, cut).is_err(), "{} {} {:?}", api_key, version, cut);
    }

    #[test]
    fn the_codec_does_not_panic_on_accepted_messages(
        (api_key, version, mut body) in any_request(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        prop_assume!(!body.is_empty());
        for (at, value) in changes {
            let at = at.index(body.len());
            body[at] = value;
        }
        if check(api_key, version, &body).is_ok() {
            let _ = decode(api_key, version, &body);
        }
    }
}

#[test]
fn a_response_passes_only_if_its_lists_are_there() {
    use kafka_protocol::messages::ResponseKind;
    for shape in responses::ALL {
        let key = ApiKey::try_from(shape.api_key).unwrap();
        for (version, seed) in
            (shape.oldest..=shape.newest).flat_map(|it| seeds(20).map(move |seed| (it, seed)))
        {
            let mut body = Author::write(shape, version, seed);
            assert_eq!(check_response(shape.api_key, version, &body), Ok(()));
            let choice = [shape.api_key as u8, version as u8];
            let header = vec![0; 4 + usize::from(key.response_header_version(version) > 0)];
            add_to_corpus("decode_response", &[&choice, &header, &body]);
            let mut left = Bytes::from(body.clone());
            ResponseKind::decode(key, &mut left, version).unwrap();
            assert!(left.is_empty(), "{key:?} {version} seed {seed}");

            // A count that is far too large, at a random position.
            let at = Random(seed).below(body.len() as u64) as usize;
            let huge: &[u8] = if version >= shape.flexible {
                b"\xff\xff\xff\xff\x0f"
            } else {
                b"\x7f\xff\xff\xff"
            };
            body.splice(at..at, huge.iter().copied());
            if check_response(shape.api_key, version, &body).is_ok() {
                drop(ResponseKind::decode(key, &mut body.into(), version));
            }
        }
    }
    let no_brokers = check_response(ApiKey::Metadata as i16, 1, b"\x7f\xff\xff\xff");
    assert!(matches!(no_brokers, Err(GuardError::Count { .. })));
}
