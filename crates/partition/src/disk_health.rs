//! Whether the disks of a broker hang, or are far slower than those of the other brokers. No I/O.
//!
//! `server/disk_watch.rs` times a small synced write to each disk every second, and `replica/health_exchange.rs` brings the
//! times of other brokers. A broker whose disk hangs has itself fenced. One whose disk is slow hands over its leaderships
//! (`write_health.rs`), and its leaders keep it out of the ISR (`leader_state/slow_followers.rs`).

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_protocol::ids::BrokerId;

/// The typical time of a write is the median of those that have ended within this time.
const WINDOW: Duration = Duration::from_secs(12);
/// A disk is slow if it takes this many times as long as most others.
const FACTOR: u32 = 10;
/// It has to stay so for this long. Meanwhile the other disks can show that they have become slow too.
const TIMEOUT: Duration = Duration::from_secs(6);
/// The times of another broker count for this long.
const PEER_LIFETIME: Duration = Duration::from_secs(15);
/// A disk that works again is avoided for this long. The time is four times as long after each relapse.
const FIRST_PROBATION: Duration = Duration::from_secs(15);
/// The longest probation. A disk that has been well for this long has its past forgotten.
const MAX_PROBATION: Duration = Duration::from_secs(600);
/// A write that has waited this long is a reason to ask the other brokers.
const STALL: Duration = Duration::from_secs(1);
/// A stall of all disks does not end on all brokers at the same moment.
const SKEW: Duration = Duration::from_secs(3);

/// `ottla.disk.slow.ms` and `ottla.disk.hang.ms`; `None` turns the check off.
#[derive(Clone, Copy, Debug)]
pub struct DiskLimits {
    pub slow: Option<Duration>,
    pub hang: Option<Duration>,
}

/// How the worst disk of a broker does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskTimes {
    /// The typical time of a synced write.
    pub typical: Duration,
    /// How long the current write has waited.
    pub waiting: Duration,
}

/// What is wrong with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ailment {
    Hung,
    Slow { own: Duration, others: Duration },
    OnProbation,
}

#[derive(Debug)]
struct Disk {
    path: PathBuf,
    /// Nobody waits for a disk that has only the metadata, so it may be slow.
    has_partitions: bool,
    /// When the latest writes ended, and how long they took.
    writes: VecDeque<(Duration, Duration)>,
    waiting: Duration,
}

impl Disk {
    fn typical(&self) -> Duration {
        median(self.writes.iter().map(|(_, took)| *took)).unwrap_or_default()
    }
}

/// The disks of this broker, and what it knows of the others'. All times are those of a monotonic clock.
#[derive(Debug, Default)]
pub struct DiskHealth {
    disks: Vec<Disk>,
    peers: BTreeMap<BrokerId, (Duration, DiskTimes)>,
    /// With the index of the disk.
    ailment: Option<(usize, Ailment)>,
    seems_slow_since: Option<Duration>,
    /// When a disk was last found to be hung or slow.
    sick_at: Option<Duration>,
    probation: Duration,
    /// When the disks of all other brokers were last known to be stalled.
    all_stalled_at: Option<Duration>,
    is_doubtful: bool,
    steps_aside: bool,
}

impl DiskHealth {
    /// Add a disk. The disks are numbered from 0.
    pub fn add_disk(&mut self, path: PathBuf, has_partitions: bool) {
        self.disks.push(Disk {
            path,
            has_partitions,
            writes: VecDeque::new(),
            waiting: Duration::ZERO,
        });
    }

    /// A write to a disk has ended.
    pub fn wrote(&mut self, disk: usize, took: Duration, now: Duration) {
        let disk = &mut self.disks[disk];
        disk.writes.retain(|(at, _)| now < *at + WINDOW);
        disk.writes.push_back((now, took));
        disk.waiting = Duration::ZERO;
    }

    /// The current write to a disk has waited for `time` more.
    pub fn waited(&mut self, disk: usize, time: Duration) {
        self.disks[disk].waiting += time;
    }

    /// The directory on a disk has failed. The broker goes on with the others, however long that disk takes.
    pub fn failed(&mut self, disk: usize) {
        self.disks[disk].writes.clear();
        self.disks[disk].waiting = Duration::ZERO;
    }

    /// Another broker has told its times.
    pub fn heard(&mut self, broker: BrokerId, times: DiskTimes, now: Duration) {
        self.peers.insert(broker, (now, times));
    }

    /// The times of this broker; `None` if it does not measure them, or has not yet.
    pub fn times(&self) -> Option<DiskTimes> {
        let (_, typical) = self.slowest()?;
        let waiting = self.disks.iter().map(|disk| disk.waiting).max()?;
        Some(DiskTimes { typical, waiting })
    }

    fn slowest(&self) -> Option<(usize, Duration)> {
        let disks = self.disks.iter().enumerate();
        let timed = disks.filter(|(_, disk)| disk.has_partitions && !disk.writes.is_empty());
        let times = timed.map(|(index, disk)| (index, disk.typical()));
        times.max_by_key(|(_, typical)| *typical)
    }

    /// Decide anew what is wrong. `has_others` tells whether another broker runs.
    pub fn judge(&mut self, limits: DiskLimits, has_others: bool, now: Duration) {
        self.peers.retain(|_, (at, _)| now < *at + PEER_LIFETIME);
        let own = self.times().unwrap_or_default();
        let hung = limits.hang.and_then(|limit| self.hung_disk(limit));
        // If all disks hang, as shared storage does, nobody could take over.
        let is_stalled = |(_, times): &(Duration, DiskTimes)| times.waiting >= STALL;
        if !self.peers.is_empty() && self.peers.values().all(is_stalled) {
            self.all_stalled_at = Some(now);
        }
        let hangs_alone = limits.hang.is_some_and(|limit| own.waiting >= limit)
            && self.all_stalled_at.is_none_or(|at| now >= at + SKEW);
        self.steps_aside = hung.is_some() && (self.steps_aside || has_others && hangs_alone);

        let slow = limits.slow.and_then(|limit| self.slow_disk(limit));
        self.seems_slow_since = slow.map(|_| self.seems_slow_since.unwrap_or(now));
        let has_lasted = |since: Duration| now >= since + TIMEOUT;
        let slow = slow.filter(|_| self.seems_slow_since.is_some_and(has_lasted));

        if self.steps_aside || slow.is_some() {
            self.note_sickness(now);
        }
        let on_probation = self.ailment.filter(|_| self.is_avoided(now));
        self.ailment = (hung.map(|disk| (disk, Ailment::Hung)))
            .or(slow)
            .or(on_probation.map(|(disk, _)| (disk, Ailment::OnProbation)));
        self.is_doubtful = self.ailment.is_some()
            || own.waiting >= STALL
            || limits.slow.is_some_and(|limit| own.typical > limit);
    }

    /// A disk that has hung stays so until a write has ended in good time.
    fn hung_disk(&self, limit: Duration) -> Option<usize> {
        let was_late = |disk: &Disk| disk.writes.back().is_some_and(|it| it.1 >= limit / 2);
        self.disks.iter().enumerate().position(|(index, disk)| {
            disk.waiting >= limit || self.ailment == Some((index, Ailment::Hung)) && was_late(disk)
        })
    }

    /// A disk that was found to be slow has to get twice as fast as the limits ask.
    fn slow_disk(&self, limit: Duration) -> Option<(usize, Ailment)> {
        let (disk, own) = self.slowest()?;
        let others = median(self.peers.values().map(|(_, times)| times.typical))?;
        let limit = limit.max(others.saturating_mul(FACTOR));
        let limit = match self.ailment {
            Some((_, Ailment::Slow { .. })) => limit / 2,
            _ => limit,
        };
        (own > limit).then_some((disk, Ailment::Slow { own, others }))
    }

    fn note_sickness(&mut self, now: Duration) {
        if !self.is_avoided(now) {
            let is_relapse = |at: Duration| now < at + self.probation + MAX_PROBATION;
            self.probation = match self.sick_at.is_some_and(is_relapse) {
                true => (self.probation * 4).min(MAX_PROBATION),
                false => FIRST_PROBATION,
            };
        }
        self.sick_at = Some(now);
    }

    /// Whether commits should not wait for this broker, where enough other replicas remain.
    pub fn is_avoided(&self, now: Duration) -> bool {
        self.sick_at.is_some_and(|at| now < at + self.probation)
    }

    /// Whether the broker should leave the cluster until its disk answers.
    pub fn steps_aside(&self) -> bool {
        self.steps_aside
    }

    /// Whether the next decision may depend on the times of the other brokers.
    pub fn is_doubtful(&self) -> bool {
        self.is_doubtful
    }

    /// Each directory, and what is wrong with its disk.
    pub fn ailments(&self) -> impl Iterator<Item = (&Path, Option<Ailment>)> {
        self.disks.iter().enumerate().map(|(index, disk)| {
            let ailment = self.ailment.filter(|(sick, _)| *sick == index);
            (disk.path.as_path(), ailment.map(|(_, ailment)| ailment))
        })
    }

    /// What is wrong, in words. It begins in lower case, and has no full stop.
    pub fn problem(&self) -> Option<String> {
        let (disk, ailment) = self.ailment?;
        let path = self.disks[disk].path.display();
        let avoided =
            "Where enough other replicas remain, the broker leads nothing and stays out of the ISR";
        Some(match ailment {
            Ailment::Hung if self.steps_aside => format!(
                "the disk of {path} hangs. The broker has left the cluster, and returns when the disk answers"
            ),
            Ailment::Hung => {
                format!("the disk of {path} hangs, and no other broker can take over")
            }
            Ailment::Slow { own, others } => format!(
                "the disk of {path} is slow: a flush takes {} ms, and {:.1} ms on the other brokers. {avoided}",
                own.as_millis(),
                others.as_secs_f64() * 1000.0
            ),
            Ailment::OnProbation => format!(
                "the disk of {path} was slow or hung within the last {} s. {avoided}",
                self.probation.as_secs()
            ),
        })
    }
}

/// The higher one if there are two.
fn median(times: impl Iterator<Item = Duration>) -> Option<Duration> {
    let mut times: Vec<_> = times.collect();
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    const STEP: Duration = Duration::from_millis(100);
    const LIMITS: DiskLimits = DiskLimits {
        slow: Some(Duration::from_millis(50)),
        hang: Some(Duration::from_secs(7)),
    };

    /// Three brokers that write once a second, and tell each other their times.
    #[derive(Default)]
    struct Cluster {
        health: [DiskHealth; 3],
        /// When the next or the current write begins.
        begins: [Duration; 3],
        now: Duration,
    }

    impl Cluster {
        fn new() -> Self {
            let mut cluster = Self::default();
            (cluster.health.iter_mut()).for_each(|it| it.add_disk("/data".into(), true));
            cluster.run(20, [1, 1, 1]);
            cluster
        }

        /// Let writes take so many ms. Returns for how many seconds each broker was avoided, and stepped aside.
        fn run(&mut self, seconds: u64, ms: [u64; 3]) -> [(u64, u64); 3] {
            let mut steps = [(0, 0); 3];
            for _ in 0..seconds * 10 {
                self.now += STEP;
                let (now, times) = (self.now, self.health.each_ref().map(DiskHealth::times));
                for (own, health) in self.health.iter_mut().enumerate() {
                    if let Some(age) = now.checked_sub(self.begins[own]) {
                        let needed = Duration::from_millis(ms[own]);
                        if age >= needed {
                            health.wrote(0, needed.max(age.saturating_sub(STEP)), now);
                            self.begins[own] = now + Duration::from_secs(1);
                        } else {
                            health.waited(0, STEP);
                        }
                    }
                    for other in (0..3).filter(|other| *other != own) {
                        if let Some(times) = times[other] {
                            health.heard(BrokerId(other as i32), times, now);
                        }
                    }
                    health.judge(LIMITS, true, now);
                    steps[own].0 += u64::from(health.is_avoided(now));
                    steps[own].1 += u64::from(health.steps_aside());
                }
            }
            steps.map(|(avoided, aside)| (avoided.div_ceil(10), aside.div_ceil(10)))
        }
    }

    const NOTHING: [(u64, u64); 3] = [(0, 0); 3];
    const NEVER: u64 = 1 << 30;

    #[test]
    fn a_slow_disk_is_avoided_within_25_s_and_for_as_long_as_it_is_slow() {
        for ms in [60, 300, 3000, 6000] {
            let mut cluster = Cluster::new();
            cluster.run(25, [1, ms, 1]);
            assert_eq!(cluster.run(600, [1, ms, 1]), [(0, 0), (600, 0), (0, 0)]);
            let problem = cluster.health[1].problem().unwrap();
            assert!(problem.contains("/data is slow"), "{problem}");
            cluster.run(30, [1, 1, 1]);
            assert_eq!(cluster.run(60, [1, 1, 1]), NOTHING);
            assert_eq!(cluster.health[1].problem(), None);
        }
    }

    #[test]
    fn nothing_happens_unless_most_disks_are_far_faster() {
        for ms in [[300, 300, 300], [300, 300, 1], [40, 1, 1], [300, 40, 40]] {
            assert_eq!(Cluster::new().run(120, ms), NOTHING, "{ms:?}");
        }
    }

    #[test]
    fn stalls_of_five_seconds_raise_no_alarm() {
        for seed in seeds(20) {
            let (mut cluster, mut random) = (Cluster::new(), Random(seed));
            for _ in 0..20 {
                let mut ms = [1, 2, 3];
                ms[random.below(3) as usize] = NEVER;
                assert_eq!(cluster.run(1 + random.below(5), ms), NOTHING);
                assert_eq!(cluster.run(4 + random.below(9), [1, 2, 3]), NOTHING);
            }
        }
    }

    #[test]
    fn a_broker_steps_aside_while_its_disk_hangs_and_is_avoided_a_little_longer() {
        let mut cluster = Cluster::new();
        cluster.run(9, [NEVER, 1, 1]);
        assert_eq!(cluster.run(60, [NEVER, 1, 1])[0], (60, 60));
        // Writes that end now and then do not bring it back.
        assert_eq!(cluster.run(60, [9000, 1, 1])[0], (60, 60));
        let (avoided, aside) = cluster.run(60, [1, 1, 1])[0];
        assert!(aside <= 3 && (15..25).contains(&avoided), "{avoided} s");
    }

    #[test]
    fn nobody_steps_aside_if_all_disks_hang() {
        let mut cluster = Cluster::new();
        assert_eq!(cluster.run(60, [NEVER; 3]), NOTHING);
        let problem = cluster.health[0].problem().unwrap();
        assert!(problem.ends_with("no other broker can take over"));
        assert_eq!(cluster.run(2, [1, NEVER, 1]), NOTHING);
        assert_eq!(cluster.run(30, [1, 1, 1]), NOTHING);
    }

    #[test]
    fn a_disk_that_is_slow_again_and_again_does_not_flap() {
        let (mut cluster, mut returns) = (Cluster::new(), 0);
        for _ in 0..30 {
            cluster.run(20, [300, 1, 1]);
            returns += u64::from(cluster.run(40, [1, 1, 1])[0].0 < 40);
        }
        assert_eq!(returns, 1);
    }
}
