//! Fetches that wait for `min_bytes`, with and without a session.

use tokio::time::{Instant, sleep};

use super::*;

const PARTITIONS: i32 = 100;
const MAX_WAIT: Duration = Duration::from_secs(1000);
const SECOND: Duration = Duration::from_secs(1);

/// A topic `t`, and a request for all its partitions that waits for this many batches.
async fn waiting_request(has_session: bool, batches: u32) -> (Cluster, FetchRequest) {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create("t", PARTITIONS);
    let all = Vec::from_iter((0..PARTITIONS).map(|index| (index, 0)));
    let mut patient = request(0, -1, vec![topic(id, &all)]);
    if has_session {
        let begun = cluster.fetch(IDS, &patient.with_session_epoch(0)).await;
        let session = begun.response.session_id;
        for epoch in [1, 2] {
            assert_eq!(cluster.next(session, epoch, vec![]).await, []);
        }
        patient = request(session, 3, vec![]);
    }
    let patient = patient
        .with_min_bytes((batches * batch_len()) as i32)
        .with_max_wait_ms(MAX_WAIT.as_millis() as i32);
    (cluster, patient)
}

fn batch_len() -> u32 {
    let mut batch = BatchBuilder::new();
    batch.append(NOW, None, Some(b"v"));
    batch.build().unwrap().size() as u32
}

/// The number of batches in the response, and how long it took, with one append a second.
async fn fetch_beside(cluster: &Cluster, request: &FetchRequest, appends: i32) -> (u32, Duration) {
    let start = Instant::now();
    let fetching = async {
        let fetched = cluster.fetch(IDS, request).await;
        let bytes: u32 = fetched.records.iter().map(|records| records.len).sum();
        (bytes / batch_len(), start.elapsed())
    };
    let appending = async {
        for number in 0..appends {
            sleep(SECOND).await;
            cluster.append("t", number % PARTITIONS);
        }
    };
    tokio::join!(fetching, appending).0
}

#[tokio::test(start_paused = true)]
async fn an_append_costs_one_read_however_many_partitions_wait() {
    for has_session in [false, true] {
        let (cluster, request) = waiting_request(has_session, 300).await;
        PARTITION_READS.set(0);
        let fetched = fetch_beside(&cluster, &request, 310).await;
        assert_eq!(fetched, (300, 300 * SECOND));
        // Besides, all are read before and after they are watched, and for the response.
        let reads = PARTITION_READS.get();
        assert!(reads <= 300 + 3 * PARTITIONS as usize, "{reads}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_response_at_the_deadline_has_all_records() {
    for has_session in [false, true] {
        let (cluster, request) = waiting_request(has_session, 300).await;
        assert_eq!(fetch_beside(&cluster, &request, 150).await, (150, MAX_WAIT));
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_ends_the_wait_at_once() {
    for has_session in [false, true] {
        let (cluster, request) = waiting_request(has_session, 300).await;
        let deleting = async {
            sleep(10 * SECOND).await;
            let partition = cluster.partition("t", 0).unwrap();
            let epoch = partition.leader_epoch();
            let deleted =
                (cluster.broker.partitions()).delete_records(&[(partition, Offset(1), epoch)]);
            assert!(deleted[0].is_ok());
        };
        let (fetched, ()) = tokio::join!(fetch_beside(&cluster, &request, 5), deleting);
        assert_eq!(fetched, (4, 10 * SECOND));
    }
}

/// A full read can consume the notice of a change, after which only the tally can watch that partition again.
#[tokio::test]
async fn a_session_reports_the_changes_that_its_latest_read_has_noticed() {
    let (cluster, request) = waiting_request(true, 1).await;
    let session = cluster.broker.fetch_sessions().get(request.session_id);
    let session = session.unwrap();
    let changed = |epoch| Some(session.changed(epoch, |_| None)?.partitions.len());
    cluster.append("t", 1);
    assert_eq!(cluster.marked(request.session_id, 3), 1);
    cluster.append("t", 2);
    assert_eq!(
        [changed(3), changed(3), changed(4)],
        [Some(2), Some(0), None]
    );
}
