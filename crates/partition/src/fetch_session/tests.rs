use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_storage::Fs;
use ottla_storage::fs::crash::CrashFs;
use ottla_telemetry::memory_limit::MemoryLimit;

use super::*;
use crate::tests::partition;

const IDS: i16 = TOPIC_IDS_FROM;

fn session(partitions: i32) -> FetchSession {
    let mut cached = CachedPartitions::new(true);
    for index in 0..partitions {
        let wanted = FetchPartition::default().with_partition(index);
        cached.put(&FetchTopic::default(), None, &wanted, None);
    }
    let mut memory = MemoryLimit::new(None, "sessions", "limit", 10_000).reservation();
    memory.set(cached.bytes());
    FetchSession::new(1, false, cached, memory, Duration::ZERO, &Arc::default())
}

fn request(epoch: i32) -> FetchRequest {
    FetchRequest::default().with_session_epoch(epoch)
}

fn next(session: &FetchSession, request: &FetchRequest) -> Result<i32, ResponseError> {
    session.next(IDS, request, None, Duration::ZERO)
}

/// Answer a request that has found nothing in `partition`.
fn answer_idle(session: &FetchSession, epoch: i32, partition: &Arc<Partition>) {
    let marked = session.marked(epoch, |_| None).partitions;
    let answers = marked.into_iter().map(|marked| Answer {
        marked,
        offsets: marked.known,
        is_error: false,
        has_records: false,
        idle: Some(Arc::clone(partition)),
    });
    session.answer(epoch, answers.collect()).unwrap();
}

fn marked(session: &FetchSession) -> usize {
    let epoch = session.lock().epoch;
    session.marked(epoch, |_| None).partitions.len()
}

#[test]
fn epochs_continue_at_1() {
    let session = session(1);
    session.lock().epoch = i32::MAX;
    assert_eq!(next(&session, &request(i32::MAX)), Ok(1));
    assert_eq!(next(&session, &request(1)), Ok(2));
}

#[test]
fn an_answer_to_an_older_request_is_refused() {
    let session = session(1);
    assert_eq!(next(&session, &request(1)), Ok(2));
    assert_eq!(next(&session, &request(2)), Ok(3));
    assert_eq!(session.marked(2, |_| None).partitions.len(), 0);
    let late = session.answer(2, Vec::new());
    assert_eq!(late, Err(ResponseError::InvalidFetchSessionEpoch));
    assert_eq!(session.marked(3, |_| None).partitions.len(), 1);
}

#[test]
fn partitions_do_not_keep_registrations_of_sessions_that_have_ended() {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let partition = partition(&fs);
    let session = session(3);
    assert_eq!(next(&session, &request(1)), Ok(2));
    answer_idle(&session, 2, &partition);
    assert_eq!(marked(&session), 3, "they are read once more");
    answer_idle(&session, 2, &partition);
    assert_eq!((marked(&session), partition.waiters().len()), (0, 3));
    let forget = ForgottenTopic::default().with_partitions(vec![1]);
    let forget = request(2).with_forgotten_topics_data(vec![forget]);
    assert_eq!(next(&session, &forget), Ok(3));
    assert_eq!((session.size(), partition.waiters().len()), (2, 2));
    partition.waiters().wake_all();
    assert_eq!((marked(&session), partition.waiters().len()), (2, 0));
    answer_idle(&session, 3, &partition);
    assert_eq!(partition.waiters().len(), 2);
    drop(session);
    assert_eq!(partition.waiters().len(), 0);
}

#[test]
fn a_partition_that_replaces_another_is_watched_itself() {
    let [old, new]: [Arc<dyn Fs>; 2] = [(); 2].map(|()| Arc::new(CrashFs::default()) as _);
    let [old, new] = [partition(&old), partition(&new)];
    let session = session(1);
    assert_eq!(next(&session, &request(1)), Ok(2));
    answer_idle(&session, 2, &old);
    answer_idle(&session, 2, &new);
    assert_eq!((old.waiters().len(), new.waiters().len()), (0, 1));
    assert_eq!(marked(&session), 1);
    answer_idle(&session, 2, &new);
    assert_eq!(marked(&session), 0);
    new.waiters().wake_all();
    assert_eq!(marked(&session), 1);
}

#[test]
fn a_session_that_grows_beyond_the_limit_ends() {
    let session = session(1);
    let more = (1..100).map(|index| FetchPartition::default().with_partition(index));
    let more = FetchTopic::default().with_partitions(more.collect());
    let grown = next(&session, &request(1).with_topics(vec![more]));
    assert_eq!(grown, Err(ResponseError::FetchSessionIdNotFound));
}
