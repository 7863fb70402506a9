//! The life of a broker beside a model of the controller, with lost messages, pauses and a second process with its id.

use ottla_protocol::testing::{Random, seeds};

use super::*;

const INTERVAL: Duration = Duration::from_millis(2000);
const SESSION: Duration = Duration::from_millis(9000);
const MS: Duration = Duration::from_millis(1);

/// What the controller knows about the broker id.
#[derive(Default)]
struct Controller {
    /// Who is registered: 1 is this broker, 2 another process.
    owner: u32,
    last_contact: Duration,
    is_fenced: bool,
    leaderships: u32,
    in_shutdown: bool,
}

impl Controller {
    fn expire(&mut self, now: Duration) {
        if now.saturating_sub(self.last_contact) > SESSION {
            self.is_fenced = true;
            self.leaderships = 0;
        }
    }

    fn register(&mut self, now: Duration, who: u32) -> bool {
        self.expire(now);
        let is_taken = self.owner != who && self.owner != 0 && !self.is_fenced;
        if !is_taken {
            *self = Self {
                owner: who,
                last_contact: now,
                is_fenced: true,
                ..Self::default()
            };
        }
        !is_taken
    }

    fn heartbeat(
        &mut self,
        now: Duration,
        is_caught_up: bool,
        want_fence: bool,
        want_shut_down: bool,
    ) -> Result<Status, ResponseError> {
        self.expire(now);
        if self.owner != 1 {
            return Err(ResponseError::StaleBrokerEpoch);
        }
        self.last_contact = now;
        self.in_shutdown |= want_shut_down;
        if self.in_shutdown {
            self.leaderships = self.leaderships.saturating_sub(2);
        } else if want_fence {
            self.is_fenced = true;
        } else if is_caught_up && self.is_fenced {
            self.is_fenced = false;
            self.leaderships = 5;
        }
        Ok(Status {
            is_caught_up,
            is_fenced: self.is_fenced,
            should_shut_down: self.in_shutdown && self.leaderships == 0,
        })
    }
}

/// One step: send the message that is due, unless it is lost.
fn step(
    broker: &mut Lifecycle,
    controller: &mut Controller,
    now: Duration,
    is_lost: bool,
    is_caught_up: bool,
) -> Option<Event> {
    match broker.message() {
        _ if is_lost => {
            broker.failed(now);
            None
        }
        Message::Register => {
            match controller.register(now, 1) {
                true => broker.registered(now),
                false => broker.failed(now),
            }
            None
        }
        Message::Heartbeat {
            want_fence,
            want_shut_down,
        } => {
            assert!(broker.is_registered);
            match controller.heartbeat(now, is_caught_up, want_fence, want_shut_down) {
                Ok(status) => broker.answered(now, status),
                Err(error) => broker.refused(now, error),
            }
        }
    }
}

#[test]
fn a_broker_is_unfenced_once_it_is_ready_and_leaves_in_order() {
    let (mut broker, mut controller) = (Lifecycle::new(INTERVAL, SESSION), Controller::default());
    let mut events = Vec::new();
    for ms in 0..20_000 {
        let now = MS * ms;
        match ms {
            5_000 => broker.set_ready(now),
            10_000 => assert!(broker.begin_shutdown(now)),
            _ => {}
        }
        if now >= broker.due() && broker.phase() != Phase::ShuttingDown {
            let event = step(&mut broker, &mut controller, now, false, ms > 300);
            events.extend(event.map(|event| (event, ms)));
        }
    }
    let [
        (Event::CaughtUp, caught_up),
        (Event::Unfenced, unfenced),
        (Event::ShutDown, ended),
    ] = events[..]
    else {
        panic!("{events:?}");
    };
    assert!(
        caught_up <= 350 && unfenced == 5_000 && ended < 10_200,
        "{events:?}"
    );
}

#[test]
fn a_broker_always_comes_back() {
    for seed in seeds(2000) {
        let mut random = Random(seed);
        let mut pick = |limit| random.below(limit);
        let (mut broker, mut controller) =
            (Lifecycle::new(INTERVAL, SESSION), Controller::default());
        broker.set_ready(Duration::ZERO);
        let mut now = Duration::ZERO;
        let trouble_ends = Duration::from_millis(60_000 + pick(60_000));
        while now < trouble_ends {
            now = now.max(broker.due());
            if pick(10) == 0 {
                // The process stands still, and another one with the same id may start meanwhile.
                now += Duration::from_millis(pick(30_000));
                if pick(2) == 0 {
                    controller.register(now, 2);
                }
            }
            let is_lost = pick(3) == 0;
            step(&mut broker, &mut controller, now, is_lost, true);
            assert!(
                broker.due() <= now + SESSION,
                "seed {seed}: it sends again soon"
            );
        }
        // The other process ends, and every message arrives.
        let end = now + SESSION * 3;
        while now < end {
            now = now.max(broker.due());
            step(&mut broker, &mut controller, now, false, true);
        }
        assert_eq!(broker.phase(), Phase::Running, "seed {seed}");
        assert!(
            controller.owner == 1 && !controller.is_fenced,
            "seed {seed}"
        );
        assert!(!broker.is_fenced(), "seed {seed}");
        assert!(broker.begin_shutdown(now));
        let ended = (0..5).any(|_| {
            let event = step(&mut broker, &mut controller, now, false, true);
            event == Some(Event::ShutDown)
        });
        assert!(ended, "seed {seed}");
    }
}

#[test]
fn a_broker_that_never_ran_ends_at_once() {
    let mut broker = Lifecycle::new(INTERVAL, SESSION);
    assert!(!broker.begin_shutdown(Duration::ZERO));
    assert_eq!(broker.phase(), Phase::ShuttingDown);
}

#[test]
fn a_lost_registration_is_no_obstacle_to_the_end() {
    let (mut broker, mut controller) = (Lifecycle::new(INTERVAL, SESSION), Controller::default());
    broker.set_ready(Duration::ZERO);
    for _ in 0..3 {
        step(&mut broker, &mut controller, Duration::ZERO, false, true);
    }
    assert!(broker.begin_shutdown(MS));
    controller.owner = 2;
    let event = step(&mut broker, &mut controller, MS, false, true);
    assert_eq!(event, Some(Event::ShutDown));
}

#[test]
fn a_broker_that_steps_aside_asks_to_be_fenced_at_once() {
    let (mut lifecycle, now) = (Lifecycle::new(INTERVAL, SESSION), 5 * MS);
    let status = |is_fenced| Status {
        is_caught_up: true,
        is_fenced,
        should_shut_down: false,
    };
    let heartbeat = |want_fence| Message::Heartbeat {
        want_fence,
        want_shut_down: false,
    };
    lifecycle.registered(now);
    lifecycle.set_ready(now);
    lifecycle.answered(now, status(true));
    lifecycle.answered(now, status(false));
    lifecycle.step_aside(true, now);
    assert_eq!(
        (lifecycle.due(), lifecycle.message()),
        (now, heartbeat(true))
    );
    assert_eq!(lifecycle.answered(now, status(true)), None);
    lifecycle.step_aside(false, now);
    assert_eq!(
        (lifecycle.due(), lifecycle.message()),
        (now, heartbeat(false))
    );
    assert_eq!(
        lifecycle.answered(now, status(false)),
        Some(Event::Unfenced)
    );
}
