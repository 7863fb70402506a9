//! A log goes to another voter and comes back.

use ottla_metadata::record::control::VotersRecord;

use super::*;

fn identity_of(node: i32) -> Identity {
    Identity {
        node_id: BrokerId(node),
        directory_id: Uuid::from_u128(1000 + node as u128),
        endpoints: identity().endpoints,
    }
}

/// Hand the log of `node` over to `voters`. The first of them gets the data directory `to`.
fn migrate(node: &Node, voters: VotersRecord, to: Option<&Path>) -> Vec<MetadataRecord> {
    let mut replay = node.replay().unwrap();
    let found = records(replay.by_ref().map(Result::unwrap).collect());
    let log = replay.migrate(voters, found.clone());
    if let Some(dir) = to {
        log.write_to(dir, NOW).unwrap();
    }
    log.complete(NOW).unwrap();
    found
}

#[test]
fn the_next_voter_continues_the_log_and_this_node_follows_it() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    log.append(&[bootstrap(), vec![topic("kept")]].concat(), NOW)
        .unwrap();
    let (epoch, end) = (log.epoch(), log.end_offset());
    log.close().unwrap();

    let root = tempfile::tempdir().unwrap();
    let found = migrate(&node, identity_of(101).voters(), Some(root.path()));
    assert_eq!(found.last(), Some(&topic("kept")));
    let next = Node {
        identity: identity_of(101),
        root: root.path().to_owned(),
        fs: Arc::clone(&node.fs),
        config: node.config,
    };
    let (log, replayed) = next.start();
    assert_eq!(records(replayed), found);
    assert_eq!(log.epoch(), LeaderEpoch(epoch.0 + 1));
    assert_eq!(log.start_offset(), end);

    // This node must not change the metadata any more.
    let mut replay = node.replay().unwrap();
    assert!(replay.by_ref().all(|record| record.is_ok()));
    assert!(!replay.is_sole_voter().unwrap());
    assert!(matches!(
        replay.lead(NOW),
        Err(MetadataLogError::NotSoleVoter(_))
    ));
    let followed = node.replay().unwrap().follow().unwrap();
    assert_eq!(followed.end(), (end, epoch));
    assert_eq!(followed.saved_leader(), (None, epoch));
    followed.close().unwrap();

    // Back again.
    assert_eq!(migrate(&node, identity().voters(), None), found);
    let (log, replayed) = node.start();
    assert_eq!(records(replayed), found);
    assert_eq!(log.epoch(), LeaderEpoch(epoch.0 + 1));
}

/// A node whose log does not record the voters (`kraft.version` 0).
fn node_with_static_voters() -> (TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node {
        fs: Arc::new(OsFs),
        root: dir.path().to_owned(),
        identity: identity(),
        config: MetadataLogConfig::default(),
    };
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    log.close().unwrap();
    (dir, node)
}

#[test]
fn a_log_without_voters_gets_them_with_the_hand_over() {
    let (_dir, node) = node_with_static_voters();
    migrate(&node, identity_of(101).voters(), None);
    let mut replay = node.replay().unwrap();
    assert!(replay.by_ref().all(|record| record.is_ok()));
    assert!(!replay.is_sole_voter().unwrap());
    replay.follow().unwrap().close().unwrap();
}

/// What a broker saves when static controllers have lost their leader, and what a crash in a hand-over leaves.
#[test]
fn a_broker_is_no_single_node_because_its_controllers_are_unknown() {
    let (_dir, node) = node_with_static_voters();
    let state = QuorumState {
        leader: None,
        epoch: LeaderEpoch(5),
        voters: Some(Vec::new()),
    };
    state.write(&OsFs, &node.dir()).unwrap();
    let error = node.replay().unwrap().lead(NOW).err().unwrap();
    assert!(
        matches!(error, MetadataLogError::NotSoleVoter(_)),
        "{error}"
    );
    migrate(&node, identity().voters(), None);
    assert_eq!(node.start().0.epoch(), LeaderEpoch(6));
}
