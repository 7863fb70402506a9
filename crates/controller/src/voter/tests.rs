mod model;
mod simulation;

use bytes::Bytes;
use ottla_metadata::raft_batch;
use ottla_metadata::raft_batch::{Content, LogState};
use ottla_metadata::record::control::{ControlRecord, Voter};
use ottla_metadata::record::{ControllerEndpoint, MetadataRecord, NoOpRecord};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, Timestamp};
use ottla_protocol::testing::{Random, add_to_corpus, seeds};
use ottla_quorum::{Contact, MemberId};
use uuid::Uuid;

use super::claim::MemberRecords;
use super::details::VoterDetails;
use super::entry::{Entry, EntryError, LogEnd};

/// A member whose directory id and port follow from `variant`.
fn member(id: i32, variant: u16) -> (MemberId, Contact) {
    let listener = ControllerEndpoint {
        name: "CONTROLLER".to_owned(),
        host: format!("node-{id}"),
        port: variant,
        security_protocol: 0,
    };
    let storage_id = Uuid::from_u128(1_000 + u128::from(variant / 2));
    let contact = Contact {
        address: String::new(),
        details: VoterDetails::own(storage_id, vec![listener])
            .encode()
            .unwrap(),
    };
    let node_id = BrokerId(id);
    (
        MemberId {
            node_id,
            storage_id,
        },
        contact,
    )
}

#[test]
fn any_change_of_the_voters_is_logged_one_voter_at_a_time() {
    let key = |voter: &Voter| (voter.voter_id, voter.voter_directory_id);
    for seed in seeds(300) {
        let mut random = Random(seed);
        let [before, after] = [(); 2].map(|()| {
            // The anchor keeps a step from being empty, which is left out.
            let mut members = vec![member(0, 0)];
            for id in 1..6 {
                let variant = random.below(4) as u16;
                members.extend(random.chance(60).then(|| member(id, variant)));
            }
            members
        });
        let voters_of = |members: &[(MemberId, Contact)]| -> Vec<Voter> {
            let details = |contact: &Contact| VoterDetails::decode(&contact.details).unwrap();
            members
                .iter()
                .map(|(id, it)| details(it).voter(*id))
                .collect()
        };
        let (mut logged, member_records) = (voters_of(&before), MemberRecords::new(&after));
        for record in member_records.control_records(1, &logged) {
            let ControlRecord::Voters(record) = record else {
                panic!("seed {seed}: {record:?}");
            };
            let missing = |of: &[Voter], from: &[Voter]| {
                (of.iter()
                    .filter(|one| from.iter().all(|it| key(it) != key(one))))
                .count()
            };
            let changes = missing(&logged, &record.voters) + missing(&record.voters, &logged);
            assert!(changes <= 1, "seed {seed}");
            logged = record.voters;
        }
        assert_eq!(logged, voters_of(&after), "seed {seed}");
        assert_eq!(member_records.control_records(1, &logged), []);
    }
}

#[test]
fn a_log_without_voters_gets_them_with_the_level_that_has_them() {
    let records = MemberRecords::new(&[member(1, 0), member(2, 0)]).control_records(0, &[]);
    let batch = raft_batch::encode_control(&records, Timestamp(0)).unwrap();
    add_to_corpus("metadata_log", &[&batch.to_bytes()]);
    let [
        ControlRecord::KRaftVersion(level),
        ControlRecord::Voters(all),
    ] = &records[..]
    else {
        panic!("{records:?}");
    };
    assert_eq!((level.k_raft_version, all.voters.len()), (1, 2));
}

fn entry(count: usize, max_len: usize) -> Bytes {
    let records = vec![MetadataRecord::from(NoOpRecord {}); count];
    let batches = raft_batch::encode(&records, &mut LogState::default(), max_len, Timestamp(5));
    let end = LogEnd {
        epoch: LeaderEpoch(3),
        offset: Offset(40),
    };
    Entry::encode(end, LeaderEpoch(4), batches.unwrap())
}

#[test]
fn an_entry_has_its_batches_at_their_final_offsets() {
    let decoded = Entry::decode(entry(10, 130)).unwrap();
    assert_eq!(
        (decoded.expected.epoch.0, decoded.expected.offset.0),
        (3, 40)
    );
    assert!(decoded.batches.len() > 1);
    let mut next = 40;
    for (batch, content) in &decoded.batches {
        let Content::Metadata(records) = content else {
            panic!("{content:?}");
        };
        let header = batch.header();
        assert_eq!((header.base_offset().0, header.leader_epoch().0), (next, 4));
        next += records.len() as i64;
    }
    assert_eq!(next, 50);
}

#[test]
fn an_entry_of_a_later_release_or_with_damage_is_refused() {
    let valid = entry(10, 130);
    let later = [&[1], &valid[1..]].concat();
    assert!(matches!(
        Entry::decode(later.into()),
        Err(EntryError::Version(1))
    ));
    assert!(Entry::decode(valid.slice(..valid.len() - 1)).is_err());
    let details = member(1, 0).1.details;
    add_to_corpus("voter", &[&valid]);
    add_to_corpus("voter", &[&details]);
    for seed in seeds(2_000) {
        let mut random = Random(seed);
        let mut bytes = random.one_of(&[&valid, &details]).to_vec();
        let at = random.index(bytes.len());
        bytes[at] ^= 1 << random.below(8);
        super::decode_any(&bytes);
        // Epochs are outside the checksums of batches. The Raft log has its own.
        if let Ok(entry) = Entry::decode(bytes.into()) {
            let contents = |entry: Entry| entry.batches.into_iter().map(|(_, content)| content);
            assert!(contents(entry).eq(contents(Entry::decode(valid.clone()).unwrap())));
        }
    }
}
