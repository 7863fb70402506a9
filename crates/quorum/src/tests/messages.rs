//! The encoding of messages, and what the decoders refuse.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};
use ottla_protocol::testing::{Random, add_to_corpus, seeds};
use uuid::Uuid;

use super::cluster::Cluster;
use super::{companion, entry, group, log_id, member, member_record, peer};
use crate::codec::{Codec, DecodeError, checksum, content};
use crate::formation::report::{Joined, Report, Standing};
use crate::fuzzing;
use crate::limits::{MAX_ENTRY_LEN, MAX_MESSAGE_LEN};
use crate::message::{Candidacy, Message, Piece, Request, Response};
use crate::raft_types::{Entry, Membership, Payload, Vote};

fn vote() -> Vote {
    Vote::new_committed(3, member(1, 0))
}

fn entries() -> Vec<Entry> {
    let members = companion(0, 0).meta.last_membership.membership().clone();
    let mut entries = vec![entry(2, 5, 3), entry(3, 6, 0), entry(3, 7, 0)];
    entries[1].payload = Payload::Blank;
    entries[2].payload = Payload::Membership(members);
    entries
}

fn append(vote: Vote, entries: Vec<Entry>) -> Message {
    Message::Append(AppendEntriesRequest {
        vote,
        prev_log_id: Some(log_id(2, 4)),
        leader_commit: None,
        entries,
    })
}

fn piece() -> Piece {
    Piece {
        vote: vote(),
        snapshot: companion(2, 4),
        transfer_id: Uuid::from_u128(9),
        len: 10,
        position: 7,
        bytes: "end".into(),
    }
}

fn request(message: Message) -> Bytes {
    Request::Raft(group("c", 1), member(2, 0), message).encode()
}

/// One of each kind.
fn samples() -> (Vec<Bytes>, Vec<Bytes>) {
    let report = Report {
        id: member(1, 0),
        contact: member_record(1).contact,
        listed: vec![peer(1), peer(2)],
        standing: Standing::Joined(Joined {
            group: group("c", 1),
            was_voter: true,
            leader: Some(peer(1)),
            members: Some(vec![member(1, 0)]),
        }),
    };
    let last = Some(log_id(2, 4));
    let candidacy = VoteRequest::new(Vote::new(4, member(1, 0)), last).into();
    let messages = [
        append(vote(), entries()),
        Message::PreVote(candidacy),
        Message::Vote(candidacy),
        Message::Transfer(TransferLeaderRequest::new(vote(), member(2, 0), last)),
        Message::Snapshot(piece()),
    ];
    let mut requests = Vec::from(messages.map(request));
    requests.push(Request::Hello(report.clone()).encode());
    let responses = [
        Response::refusal("no"),
        Response::Hello(report),
        Response::Done,
        Response::Conflict,
        Response::HigherVote(vote()),
        Response::Vote(VoteResponse::new(vote(), last, true)),
        Response::Installed(vote()),
    ];
    (requests, responses.iter().map(Response::encode).collect())
}

#[test]
fn messages_are_decoded_as_they_were_encoded_and_the_encoding_is_fixed() {
    let (requests, responses) = samples();
    for bytes in &requests {
        assert_eq!(Request::decode(bytes.clone()).unwrap().encode(), bytes);
        assert!(Response::decode(bytes.clone()).is_err());
    }
    for bytes in &responses {
        assert_eq!(Response::decode(bytes.clone()).unwrap().encode(), bytes);
    }
    let expected = [
        &[1, 2, 4][..],
        &3u64.to_be_bytes(),
        &[0, 0, 0, 1],
        &[0xa0; 16],
        &[1],
    ];
    assert!(responses[4].starts_with(&expected.concat()));
    // Voters of two releases talk to each other. A change of this needs a new version, and a decoder for the old one.
    let all = [requests, responses].concat().concat();
    assert_eq!((all.len(), checksum(&all)), (1551, 3989334218));
}

#[test]
fn a_transfer_is_one_byte_of_a_request_for_a_vote() {
    let next = Vote::new(4, member(1, 0));
    let mut request = VoteRequest::new(next, None);
    request.leadership_transfer_from = Some(vote());
    let (mut found, mut expected) = (Vec::new(), Vec::new());
    Candidacy::from(request).put(&mut found);
    next.put(&mut expected);
    expected.extend([0, 1]);
    assert_eq!(found, expected);
}

#[test]
fn an_empty_set_of_voters_is_refused() {
    let id = member(1, 0);
    for (second, is_valid) in [(vec![id], true), (Vec::new(), false)] {
        let mut bytes = Vec::new();
        (vec![vec![id], second], vec![(id, member_record(1))]).put(&mut bytes);
        assert_eq!(Membership::get(&mut bytes.into()).is_ok(), is_valid);
    }
}

#[test]
fn the_largest_entry_fits_into_a_message() {
    let bytes = request(append(vote(), vec![entry(2, 5, MAX_ENTRY_LEN)]));
    assert!(bytes.len() <= MAX_MESSAGE_LEN);
    assert!(Request::decode(bytes).is_ok());
}

#[test]
fn every_changed_byte_is_noticed() {
    let bytes = request(append(vote(), entries()));
    for position in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[position] ^= 0x10;
        let error = Request::decode(changed.into()).unwrap_err();
        assert_eq!(error, DecodeError::Checksum);
        assert!(Request::decode(bytes.slice(..position)).is_err());
    }
}

#[test]
fn what_no_member_would_send_is_refused() {
    let refusal = |message| Request::decode(request(message)).unwrap_err().to_string();
    let gap = append(vote(), vec![entry(2, 6, 0)]);
    assert_eq!(refusal(gap), "the entries are out of order");
    let older = append(vote(), vec![entry(1, 5, 0)]);
    assert_eq!(refusal(older), "the entries are out of order");
    assert!(refusal(append(vote(), vec![entry(4, 5, 0)])).contains("a later leader"));
    let many = (5..300).map(|index| entry(2, index, 0)).collect();
    assert_eq!(refusal(append(vote(), many)), "a list is too long");
    for vote in [
        Vote::new(3, member(1, 0)),
        Vote::new_committed(3, member(2, 0)),
    ] {
        assert!(refusal(append(vote, Vec::new())).contains("does not fit"));
    }
    let highest = Vote::new_committed(u64::MAX, member(1, 0));
    assert!(refusal(append(highest, Vec::new())).contains("too high"));
    let of_piece = |change: fn(&mut Piece)| {
        let mut piece = piece();
        change(&mut piece);
        refusal(Message::Snapshot(piece))
    };
    assert!(of_piece(|it| it.position = u64::MAX).contains("outside"));
    assert!(of_piece(|it| it.len = u64::MAX).contains("too large"));
    assert!(of_piece(|it| it.snapshot.name = "a/b".to_owned()).contains("name"));
    assert!(of_piece(|it| it.snapshot.meta.last_log_id = None).contains("members"));
}

#[test]
fn a_voter_refuses_what_is_not_for_it_and_says_why() {
    let mut cluster = Cluster::formed(1, 1);
    let status = cluster.status(1);
    let own = status.group.unwrap();
    let mut refusal = |request: Bytes| {
        let response = cluster.call(1, |quorum| quorum.handle(request));
        match Response::decode(response).unwrap() {
            Response::Refused(reason) => reason,
            other => panic!("{other:?}"),
        }
    };
    let to = |group, receiver| Request::Raft(group, receiver, Message::Snapshot(piece())).encode();
    let recovered = group(&own.cluster_id, 1);
    assert!(refusal(to(recovered, status.id)).contains("another quorum of this cluster"));
    assert_eq!(refusal(to(own.clone(), member(2, 0))), "it is node 1");
    assert!(refusal(to(own.clone(), member(1, 1))).contains("other Raft files"));
    assert!(refusal(to(own, status.id)).contains("does not continue"));
    assert!(refusal(Bytes::new()).contains("cannot read the request"));
    let mut later = vec![2, 1];
    checksum(&later).put(&mut later);
    assert!(refusal(later.into()).contains("format version 2"));
    cluster.settle([1]);
}

fn mutated(random: &mut Random, sample: &[u8]) -> Vec<u8> {
    let mut bytes = sample.to_vec();
    for _ in 0..random.below(4) {
        let position = random.index(bytes.len());
        match random.below(4) {
            0 => bytes.truncate(position + 1),
            1 => bytes.insert(position, 0),
            _ => {
                let any = random.bits() as u8;
                bytes[position] = random.one_of(&[0, 1, 2, 0xff, any]);
            }
        }
    }
    bytes
}

/// The fuzz targets assert what the decoders promise.
#[test]
fn the_fuzz_targets_hold_for_mutations_of_valid_input() {
    let (requests, responses) = samples();
    let all = requests.into_iter().chain(responses);
    let messages: Vec<Bytes> = all.map(|sealed| content(sealed).unwrap().1).collect();
    let (mut frame, mut snapshot) = (vec![3], vec![2]);
    entries().iter().for_each(|entry| entry.put(&mut frame));
    (Uuid::nil(), companion(2, 4)).put(&mut snapshot);
    for sample in &messages {
        add_to_corpus("quorum_message", &[sample]);
    }
    add_to_corpus("quorum_files", &[&frame]);
    add_to_corpus("quorum_files", &[&snapshot]);
    for seed in seeds(300) {
        let mut random = Random(seed);
        for sample in &messages {
            fuzzing::message(&mutated(&mut random, sample));
        }
        fuzzing::files(&mutated(&mut random, &frame));
        fuzzing::files(&mutated(&mut random, &snapshot));
        let len = random.index(40);
        fuzzing::files(&random.bytes(len));
    }
}
