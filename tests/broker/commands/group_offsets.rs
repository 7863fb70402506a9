//! The offsets of groups: undoing a reset, CSV files, shifts of share groups, and what `restore --topic` does with them.

use ottla_protocol::declared::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::declared::group_position::OffsetRange;
use ottla_tests::TestBroker;
use ottla_tests::groups::GroupMember;
use ottla_tests::transactions::{TransactionalProducer, Version};

use super::{Shell, TIMEOUT_MS};

impl Shell {
    async fn offsets(&self, groups: &str) -> String {
        self.ok(&format!("ottla group reset {groups} --export"))
            .await
    }

    async fn reset(&self, words: &str) {
        self.ok(&format!("ottla group reset {words} --execute"))
            .await;
    }
}

/// Leaves the share group `workers` with a start offset of 0 in `t`, and these finished records.
async fn finish(broker: &TestBroker, ranges: &[(i64, i64)]) {
    let finished = ranges.iter();
    let partition = AlterShareGroupOffsetsRequestPartition {
        partition_index: 0,
        start_offset: 0,
        finished: Vec::from_iter(finished.map(|&(first, last)| OffsetRange { first, last })),
    };
    let request = AlterShareGroupOffsetsRequest {
        group_id: "workers".to_owned(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".to_owned(),
            partitions: vec![partition],
        }],
    };
    let response = broker.client().await.call(0, &request).await;
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}

#[tokio::test]
async fn a_reset_of_wide_topics_is_undone_after_a_restart() {
    let mut broker = TestBroker::start_with(&[("ottla.events.topic.enable", "true")]).await;
    let shell = Shell::new(&broker);
    shell
        .ok("ottla topic create wide -p 48; ottla topic create t -p 2
            seq 0 47 | sed 's/.*/{\"partition\":&,\"value\":\"x\"}/' | ottla produce wide --json
            seq 9 | ottla produce t -p 0")
        .await;
    shell.reset("g -t wide -t t:0 --to beginning").await;
    shell.reset("g --offsets t:0=4").await;
    let before = shell.offsets("g").await;
    shell.reset("g --to end").await;
    let after = shell.offsets("g").await;
    assert!(after.starts_with("t,0,9\nt,1,0\nwide,0,1\n"), "{after}");
    broker.stop().await;
    broker.run().await;

    let shell = Shell::new(&broker);
    shell.ok("ottla group reset g --undo").await;
    assert_eq!(shell.offsets("g").await, after, "only a preview");
    shell.reset("g --undo").await;
    assert_eq!(shell.offsets("g").await, before);
    shell.reset("g --undo").await;
    assert_eq!(shell.offsets("g").await, after);
    shell
        .ok("ottla group delete-offsets g -t t -t wide:7 --execute")
        .await;
    shell.reset("g --undo").await;
    assert_eq!(shell.offsets("g").await, after);

    shell.ok("ottla topic delete t; ottla topic create t").await;
    let undo = "ottla group reset g --undo";
    shell.fails(undo, 1, "topic t was deleted").await;
    shell.ok("ottla group delete g").await;
    shell.fails(undo, 1, "group was deleted").await;
    let never = "ottla group reset other --undo";
    shell.fails(never, 1, "nothing to undo").await;
}

#[tokio::test]
async fn an_undo_does_not_guess_whether_a_commit_was_a_reset() {
    let broker = TestBroker::start().await;
    let shell = Shell::new(&broker);
    shell.ok("seq 9 | ottla produce t").await;
    shell.reset("g --offsets t:0=7").await;
    shell.reset("g --offsets t:0=2").await;
    let events = shell.ok("ottla cluster events --group g --limit 1").await;
    let time = events.split_whitespace().next().unwrap();
    let undo = "ottla group reset g --undo --execute";

    // It never joins, like a consumer that assigns its own partitions.
    let mut client = GroupMember::new(broker.client().await, "g", 10_000).await;
    assert_eq!(client.commit(0, 3).await, 0);
    shell.fails(undo, 1, "unclear which reset").await;
    shell.reset(&format!("g --undo={time}")).await;
    assert_eq!(shell.offsets("g").await, "t,0,7\n");

    // A step back is a reset, and the next step forward may be one.
    assert_eq!(client.commit(0, 1).await, 0);
    shell.ok("ottla group reset g --undo").await;
    assert_eq!(client.commit(0, 5).await, 0);
    shell.fails(undo, 1, "unclear which reset").await;
    let events = shell.ok("ottla cluster events --group g --limit 1").await;
    let time = events.split_whitespace().next().unwrap();
    shell.reset(&format!("g --undo={time}")).await;
    assert_eq!(shell.offsets("g").await, "t,0,1\n");
}

#[tokio::test]
async fn offsets_are_exported_and_imported() {
    let broker = TestBroker::start().await;
    let shell = Shell::new(&broker);
    shell.ok("seq 9 | ottla produce t").await;
    shell.reset("a --offsets t:0=3").await;
    shell.reset("b --offsets t:0=5").await;
    shell
        .ok("ottla group reset a b --export > both.csv; ottla group reset a --export > one.csv")
        .await;
    shell.reset("a b --to end").await;
    shell.reset("b --from-file both.csv").await;
    assert_eq!(shell.offsets("a b").await, "a,t,0,9\nb,t,0,5\n");
    shell.reset("--from-file both.csv").await;
    shell.reset("c --from-file - < one.csv").await;
    let all = "a,t,0,3\nb,t,0,5\nc,t,0,3\n";
    assert_eq!(shell.offsets("a b c").await, all);
    shell.ok("printf 'a,t,0,1\\nb,t,7,1\\n' > bad.csv").await;
    for (words, code, reason) in [
        ("--from-file one.csv", 78, "name exactly one"),
        ("c --from-file both.csv", 78, "no row applies to group c"),
        ("--from-file bad.csv", 1, "t:7: there is no such partition"),
        ("a --to 1767225600000", 1, "write @1767225600000"),
        ("a --share --to end", 1, "not a share group"),
    ] {
        let line = format!("ottla group reset {words} --execute");
        shell.fails(&line, code, reason).await;
    }
    assert_eq!(shell.offsets("a b c").await, all);
}

#[tokio::test]
async fn a_share_group_keeps_its_finished_records_in_a_shift_and_an_undo() {
    let broker = TestBroker::start().await;
    let shell = Shell::new(&broker);
    shell
        .ok("seq 20 | ottla produce t; ottla group config workers --set share.auto.offset.reset=earliest")
        .await;
    shell.reset("workers -t t --to beginning").await;
    assert!(shell.ok("ottla group list").await.contains("share"));
    finish(&broker, &[(0, 9), (11, 14), (16, 16)]).await;
    for (words, offset, lag) in [
        ("--shift-by 0", 10, 5),
        ("--to end", 20, 0),
        ("--undo", 10, 5),
        ("--offsets t:0=11", 15, 4),
        ("--undo", 10, 5),
        ("--shift-by 1", 15, 4),
        ("--shift-by 1", 17, 3),
        ("--shift-by -2", 15, 5),
    ] {
        shell.reset(&format!("workers {words}")).await;
        let row = shell.ok("ottla group describe workers --json").await;
        let expected = [
            format!("\"committedOffset\":{offset},"),
            format!("\"lag\":{lag},"),
        ];
        assert!(expected.iter().all(|it| row.contains(it)), "{words}: {row}");
    }
}

#[tokio::test]
async fn groups_continue_with_their_unread_records_in_a_restored_topic() {
    let broker = TestBroker::start().await;
    let shell = Shell::new(&broker);
    shell.ok("ottla topic create t -p 1").await;
    let client = broker.client().await;
    let mut producer = TransactionalProducer::begin(client, "p", Version::V2, TIMEOUT_MS).await;
    assert_eq!(producer.write("t", 0, &["aborted"]).await.0, 0);
    assert_eq!(producer.end(false).await, 0);
    shell
        .ok("until ottla consume t >/dev/null; do sleep 0.1; done; seq 9 | ottla produce t")
        .await;
    shell.reset("g --offsets t:0=6").await;
    shell.reset("workers --share --offsets t:0=0").await;
    finish(&broker, &[(0, 3)]).await;
    shell.back_up("").await;

    // The topic is only emptied, so the group has kept an offset that is newer than the backup.
    shell.reset("g --offsets t:0=8").await;
    shell
        .ok("ottla topic trim t --before end --execute; ottla restore backups --topic t")
        .await;
    assert_eq!(shell.ok("ottla consume t --group g").await, "7\n8\n9\n");

    shell.ok("ottla topic delete t").await;
    shell.ok("ottla restore backups --topic t").await;
    assert_eq!(shell.offsets("g workers").await, "g,t,0,4\nworkers,t,0,2\n");

    let (code, _, advice) = shell.run("ottla restore backups --topic t --append").await;
    let command = "ottla group reset-offsets g --offsets t:0=13 --execute";
    assert!(code == 0 && advice.contains(command), "{advice}");
    assert_eq!(shell.offsets("g").await, "t,0,4\n");
}
