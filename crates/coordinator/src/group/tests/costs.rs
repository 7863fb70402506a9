//! What a request costs does not depend on the size of its group. The cost is the number of steps over members and topics.

use super::consumer_client::Client;
use super::harness::*;
use super::streams_client::Thread;
use super::{share, streams_client};
use crate::group::share::StateChange;
use crate::group::steps::STEPS;

const SMALL: usize = 6;
const LARGE: usize = 60;

/// Sends a heartbeat of one member, and returns its epoch.
type Heartbeat = Box<dyn FnMut(&mut Harness) -> i32>;

fn steps<T>(work: impl FnOnce() -> T) -> usize {
    STEPS.set(0);
    work();
    STEPS.get()
}

/// The most steps of an idle heartbeat, and of one in the rebalance after one more member has joined.
fn heartbeat_costs(size: usize, new: impl Fn(&Harness, usize) -> Heartbeat) -> [usize; 2] {
    let mut h = streams_client::harness();
    h.configs
        .change_streams(|settings| settings.initial_rebalance_delay_ms = 0);
    for topic in ["t", "words", "counts"] {
        h.topics.set(topic, size as i32);
    }
    let mut members = Vec::from_iter((0..size).map(|number| new(&h, number)));
    let mut newcomer = new(&h, size);
    let round = |h: &mut Harness, members: &mut [Heartbeat]| {
        h.sleep(1_000);
        let costs = members.iter_mut().map(|member| steps(|| member(h)));
        costs.max().unwrap_or(0)
    };
    for _ in 0..5 {
        round(&mut h, &mut members);
    }
    let (records, epoch) = (h.log.len(), members[0](&mut h));
    let idle = round(&mut h, &mut members);
    assert_eq!(h.log.len(), records, "the group is stable");
    for _ in 0..3 {
        newcomer(&mut h);
        h.sleep(1_000);
    }
    let rebalancing = round(&mut h, &mut members).max(round(&mut h, &mut members));
    assert!(h.log.len() >= records + size);
    assert!(members.iter_mut().all(|member| member(&mut h) > epoch));
    [idle, rebalancing]
}

#[track_caller]
fn assert_constant(new: impl Fn(&Harness, usize) -> Heartbeat) {
    let [small, large] = [SMALL, LARGE].map(|size| heartbeat_costs(size, &new));
    assert_eq!(large[0], small[0], "idle");
    assert!(large[1] <= small[1] + 2, "{large:?} against {small:?}");
}

/// All members read `t`, and each one a topic of its own.
fn subscription_of(h: &Harness, number: usize) -> [String; 2] {
    let own = format!("own-{number}");
    h.topics.set(&own, 1);
    [own, "t".to_owned()]
}

#[test]
fn heartbeats_of_consumers_cost_the_same_in_any_group() {
    assert_constant(|h, number| {
        let mut client = Client::new(&format!("m{number}"), &[]);
        client.topics = subscription_of(h, number).into();
        client.regex = Some("wo.*".to_owned());
        Box::new(move |h| {
            assert_eq!(client.heartbeat(h), 0);
            client.epoch
        })
    });
}

#[test]
fn heartbeats_of_stream_threads_cost_the_same_in_any_group() {
    assert_constant(|_, number| {
        let mut thread = Thread::new(&format!("p{number}"), &format!("m{number}"));
        Box::new(move |h| {
            assert_eq!(thread.heartbeat(h).response.error_code, 0);
            thread.epoch
        })
    });
}

#[test]
fn heartbeats_of_share_consumers_cost_the_same_in_any_group() {
    assert_constant(|_, number| {
        let (id, mut epoch) = (format!("m{number}"), 0);
        Box::new(move |h| {
            let topics = (epoch == 0).then_some(&["t"][..]);
            let (response, initialize) = share::heartbeat(h, share::request(&id, epoch, topics));
            assert_eq!(response.error_code, 0);
            if let Some(asked) = initialize {
                let partitions = asked.partitions.iter().map(|it| (it.0, it.1)).collect();
                share::report(h, StateChange::Initialized(partitions, asked.state_epoch));
            }
            epoch = response.member_epoch;
            epoch
        })
    });
}

#[test]
fn only_the_first_and_the_last_join_of_a_classic_rebalance_walk_the_members() {
    let costs = [SMALL, LARGE].map(|size| {
        let mut h = streams_client::harness();
        let (ids, generation) = h.stable_group(size);
        let (_, first) = h.join_new();
        let mut most = steps(|| h.join_new());
        for id in &ids[1..] {
            most = most.max(steps(|| {
                (h.heartbeat(id, generation), h.join(join_request(id)))
            }));
        }
        h.join(join_request(&ids[0]));
        assert_eq!(h.join_response(first).generation_id, generation + 1);
        most
    });
    assert_eq!(costs, [0, 0]);
}
