//! Plans for clusters whose partitions have sizes.

use ottla_protocol::testing::{Random, seeds};

use super::super::{
    Broker, Disk, MAX_FILL, Obstacle, Partition, Replacements, Scope, outliers, plan,
    plan_directories,
};
use super::{STEPS, Topic, brokers, check_valid, crowding, gaps, led_by, topics};

const MB: u64 = 1_000_000;

#[derive(Clone, Debug)]
struct Cluster {
    racks: Vec<usize>,
    /// The size of each broker's disk.
    sizes: Vec<u64>,
    names: Vec<String>,
    replicas: Topic,
    bytes: Vec<u64>,
}

impl Cluster {
    /// The disks are so large that they limit nothing.
    fn from_topics(racks: &[usize], topics: &[Topic], bytes: impl FnMut(usize) -> u64) -> Self {
        let name = |(at, topic): (usize, &Topic)| vec![format!("t{at}"); topic.len()];
        let replicas = topics.concat();
        Self {
            racks: racks.to_vec(),
            sizes: vec![1 << 50; racks.len()],
            names: topics.iter().enumerate().flat_map(name).collect(),
            bytes: (0..replicas.len()).map(bytes).collect(),
            replicas,
        }
    }

    fn loads(&self) -> Vec<u64> {
        let mut loads = vec![0; self.racks.len()];
        for (replicas, bytes) in self.replicas.iter().zip(&self.bytes) {
            replicas.iter().for_each(|id| loads[*id as usize] += bytes);
        }
        loads
    }

    fn brokers(&self) -> Vec<Broker> {
        let mut brokers = brokers(&self.racks);
        for ((broker, size), load) in brokers.iter_mut().zip(&self.sizes).zip(self.loads()) {
            broker.disks = vec![Disk::new(*size, load, load, MAX_FILL)];
        }
        brokers
    }

    fn partitions(&self) -> Vec<Partition<'_>> {
        let partition = |at: usize| Partition {
            topic: &self.names[at],
            replicas: self.replicas[at].clone(),
            bytes: self.bytes[at],
        };
        (0..self.bytes.len()).map(partition).collect()
    }

    fn balanced(&self) -> Self {
        let replicas = plan(&self.partitions(), &self.brokers(), Scope::All);
        Self {
            replicas,
            ..self.clone()
        }
    }

    /// The bytes that are copied on the way to `after`.
    fn copied(&self, after: &Self) -> u64 {
        let copied = |at: usize| {
            let added = after.replicas[at]
                .iter()
                .filter(|id| !self.replicas[at].contains(id));
            added.count() as u64 * self.bytes[at]
        };
        (0..self.bytes.len()).map(copied).sum()
    }

    fn is_even(&self) -> bool {
        outliers(&self.loads(), &self.sizes).is_empty()
    }

    /// Whether the moves to `after` can be made in some order, each only when its new replicas fit beside the old ones.
    fn reaches(&self, after: &Self) -> bool {
        let mut now = self.clone();
        while now.replicas != after.replicas {
            let brokers = now.brokers();
            let fits = |at: &usize| {
                let mut added = after.replicas[*at]
                    .iter()
                    .filter(|id| !now.replicas[*at].contains(id));
                now.replicas[*at] != after.replicas[*at]
                    && added.all(|id| brokers[*id as usize].disks[0].takes(now.bytes[*at]))
            };
            let Some(at) = (0..now.bytes.len()).find(fits) else {
                return false;
            };
            now.replicas[at].clone_from(&after.replicas[at]);
        }
        true
    }
}

/// Sizes from nothing to 10 GB, most of them small.
fn any_size(random: &mut Random) -> u64 {
    let most = [1, 1_000, 100_000, 10_000_000][random.index(4)];
    random.index(most) as u64 * 1000
}

fn any_cluster(random: &mut Random, racks: usize) -> (Cluster, Vec<Topic>) {
    let count = 2 + random.index(7);
    let racks: Vec<_> = (0..count).map(|_| random.index(racks)).collect();
    let used = 1 + random.index(count);
    let factors = [(); 2].map(|()| 1 + random.index(used.min(3)));
    let topics = topics(random, used, &factors);
    (
        Cluster::from_topics(&racks, &topics, |_| any_size(random)),
        topics,
    )
}

#[test]
fn brokers_with_equal_counts_swap_full_replicas_for_empty_ones() {
    let topic: Topic = (0..8).map(|at| vec![at % 4]).collect();
    let before = Cluster::from_topics(&[0; 4], &[topic.clone(), topic], |at| {
        if at % 4 < 2 { 10 * MB } else { 0 }
    });
    assert_eq!(before.loads(), [40 * MB, 40 * MB, 0, 0]);
    let after = before.balanced();
    assert_eq!(after.loads(), [20 * MB; 4]);
    assert_eq!(before.copied(&after), 40 * MB);
    assert_eq!(gaps(&after.replicas[..8], 4), [0, 0]);
}

#[test]
fn bytes_cost_neither_racks_nor_counts_and_a_second_plan_is_empty() {
    for seed in seeds(400) {
        let mut random = Random(seed);
        let racks = 1 + random.index(4);
        let (mut before, topics) = any_cluster(&mut random, racks);
        for size in &mut before.sizes {
            *size >>= random.index(2);
        }
        let after = before.balanced();
        let brokers = before.brokers();
        check_valid(&before.replicas, &after.replicas, &brokers);
        let mut by_counts = before.clone();
        by_counts.bytes.fill(0);
        let by_counts = by_counts.balanced();
        for (one, other) in after.replicas.iter().zip(&by_counts.replicas) {
            assert_eq!(
                crowding(one, &brokers),
                crowding(other, &brokers),
                "seed {seed}"
            );
        }
        if racks == 1 {
            let mut rest = after.replicas.as_slice();
            for topic in &topics {
                let planned = rest.split_off(..topic.len()).unwrap();
                assert!(gaps(planned, brokers.len()) <= [1, 1], "seed {seed}");
            }
            assert!(gaps(&after.replicas, brokers.len())[0] <= 1, "seed {seed}");
        }
        assert_eq!(after.balanced().replicas, after.replicas, "seed {seed}");
    }
}

#[test]
fn many_partitions_end_within_a_tenth_of_the_mean_for_little_more_than_the_least_copies() {
    let mut copied = 0;
    let mut least = 0;
    for seed in seeds(100) {
        let mut random = Random(seed);
        let count = 4 + random.index(6);
        let used = count - random.index(2);
        let per_topic = [1, 6, 60][random.index(3)];
        let spread = |at: usize| vec![(at % used) as i32, ((at + 1) % used) as i32];
        let all: Topic = (0..60 * count).map(spread).collect();
        let topics: Vec<Topic> = all.chunks(per_topic).map(<[_]>::to_vec).collect();
        let heavier = |at: usize| if at.is_multiple_of(used) { 4 } else { 1 };
        let mut before = Cluster::from_topics(&vec![0; count], &topics, |at| {
            heavier(at) * any_size(&mut random)
        });
        before.sizes[1] += before.sizes[1] / 2;
        let after = before.balanced();
        assert!(after.is_even(), "seed {seed}: {:?}", after.loads());
        let loads = before.loads();
        let sizes = &before.sizes;
        let mean = loads.iter().sum::<u64>() as f64 / sizes.iter().sum::<u64>() as f64;
        let beyond = |part: f64, sign: f64| -> f64 {
            let each = loads.iter().zip(sizes);
            each.map(|(load, size)| (sign * (*load as f64 - part * mean * *size as f64)).max(0.0))
                .sum()
        };
        least += beyond(1.1, 1.0).max(beyond(0.9, -1.0)) as u64;
        copied += before.copied(&after);
    }
    assert!(copied < least + least / 4, "{copied} for {least}");
}

#[test]
fn no_disk_is_filled_beyond_its_limit_and_the_moves_nearly_always_have_an_order() {
    let mut tried = 0;
    let mut stuck = 0;
    for seed in seeds(400) {
        let mut random = Random(seed);
        let (mut before, _) = any_cluster(&mut random, 3);
        let loads = before.loads();
        let mean = loads.iter().sum::<u64>() / loads.len() as u64;
        for (size, load) in before.sizes.iter_mut().zip(&loads) {
            *size = (mean.max(*load) / 100 * (105 + random.index(100) as u64)).max(MB);
        }
        let after = before.balanced();
        for ((new, old), size) in after.loads().iter().zip(&loads).zip(&before.sizes) {
            assert!(new <= old.max(&(size / 100 * 80)), "seed {seed}");
        }
        assert_eq!(after.balanced().replicas, after.replicas, "seed {seed}");
        tried += 1;
        stuck += usize::from(!before.reaches(&after));
    }
    // The command leaves out the moves that wait for each other.
    assert!(stuck <= 1 + tried / 20, "{stuck} of {tried}");
}

#[test]
fn a_full_broker_gives_before_it_takes() {
    let topic: Topic = (0..20).map(|at| vec![at % 2]).collect();
    let mut before =
        Cluster::from_topics(
            &[0; 2],
            &[topic],
            |at| if at % 2 == 0 { 95 * MB } else { MB },
        );
    before.sizes = vec![1000 * MB; 2];
    let after = before.balanced();
    assert!(after.is_even() && before.reaches(&after));
    assert_eq!(gaps(&after.replicas, 2), [0, 0]);
}

#[test]
fn beside_a_partition_that_is_too_large_the_other_brokers_are_still_evened_out() {
    let topic: Topic = (0..12).map(|at| vec![at % 3]).collect();
    let size = |at: usize| [if at == 0 { 1000 } else { 0 }, 100, 0][at % 3] * MB;
    let after = Cluster::from_topics(&[0; 3], &[topic], size).balanced();
    assert_eq!(after.loads(), [1000 * MB, 200 * MB, 200 * MB]);
    assert!(!after.is_even());
}

#[test]
fn a_demoted_broker_leads_only_what_no_other_has() {
    for seed in seeds(100) {
        let (cluster, _) = any_cluster(&mut Random(seed), 3);
        let mut brokers = cluster.brokers();
        brokers[0].is_demoted = true;
        let demoted = plan(&cluster.partitions(), &brokers, Scope::All);
        for replicas in demoted.iter().filter(|it| it.contains(&0)) {
            assert_eq!(replicas.last(), Some(&0), "seed {seed}");
        }
    }
    let last = Cluster::from_topics(&[0; 3], &[vec![vec![1, 2, 0]; 9]], |_| MB);
    let again = plan(&last.partitions(), &last.brokers(), Scope::Leaders);
    assert_eq!(led_by(&again, 0), 3);
}

#[test]
fn the_directories_of_a_broker_are_evened_out_by_their_sizes() {
    for seed in seeds(100) {
        let mut random = Random(seed);
        let sizes: Vec<u64> = (0..2 + random.index(4))
            .map(|_| (1 + random.index(3) as u64) << 42)
            .collect();
        let mut disks: Vec<_> = sizes
            .iter()
            .map(|size| Disk::new(*size, 0, 0, MAX_FILL))
            .collect();
        disks.push(Disk {
            is_cordoned: true,
            ..Disk::UNKNOWN
        });
        let places = [None, Some(0), Some(0), Some(1), Some(sizes.len())];
        let before: Vec<_> = (0..400)
            .map(|_| (any_size(&mut random), places[random.index(5)]))
            .collect();
        let only_new = plan_directories(&before, &disks, false);
        let after = plan_directories(&before, &disks, true);
        let mut loads = vec![0; disks.len()];
        for (at, (bytes, old)) in before.iter().enumerate() {
            assert!(only_new[at].is_some() && (old.is_none() || only_new[at] == *old));
            assert_eq!(after[at] == Some(sizes.len()), *old == Some(sizes.len()));
            loads[after[at].unwrap()] += bytes;
        }
        assert_eq!(outliers(&loads[..sizes.len()], &sizes), [], "seed {seed}");
        let again: Vec<_> = before
            .iter()
            .zip(&after)
            .map(|(old, new)| (old.0, *new))
            .collect();
        assert_eq!(plan_directories(&again, &disks, true), after);
    }
}

#[test]
fn a_replacement_keeps_the_racks_and_the_room_or_names_what_is_lacking() {
    let mut cluster =
        Cluster::from_topics(&[1, 1, 2, 2, 3], &[vec![vec![0, 2, 4]; 3]], |_| 300 * MB);
    cluster.sizes = vec![1000 * MB; 5];
    let mut brokers = cluster.brokers();
    let mut replacements = Replacements::new(&cluster.partitions(), &brokers);
    assert_eq!(replacements.replace(0, 4), Err(Obstacle::Racks));
    let results = [0, 1, 2].map(|partition| replacements.replace(partition, 0));
    assert_eq!(results, [Ok((1, 0)), Ok((1, 0)), Err(Obstacle::NoRoom)]);
    brokers[1].disks[0].is_cordoned = true;
    brokers[3].disks.clear();
    let mut replacements = Replacements::new(&cluster.partitions(), &brokers);
    assert_eq!(replacements.replace(0, 0), Err(Obstacle::NoBroker));
}

#[test]
fn a_disk_that_other_files_have_filled_takes_only_what_makes_no_difference() {
    let disk = |used, own| Disk::new(1000 * MB, used * MB, own * MB, MAX_FILL);
    assert!(disk(700, 0).takes(100 * MB) && !disk(700, 0).takes(101 * MB));
    assert!(disk(900, 0).takes(MB) && !disk(900, 0).takes(2 * MB));
    assert!(!disk(900, 500).takes(0));
}

#[test]
fn the_steps_of_trading_grow_with_the_replicas() {
    let [few, many] = [2_000, 20_000].map(|count: usize| {
        let mut random = Random(1);
        let all: Topic = (0..count).map(|at| vec![(at % 8) as i32]).collect();
        let topics: Vec<Topic> = all.chunks(4).map(<[_]>::to_vec).collect();
        let before = Cluster::from_topics(&[0; 8], &topics, |at| {
            (1 + at as u64 % 8) * any_size(&mut random)
        });
        STEPS.set(0);
        assert!(before.balanced().is_even());
        STEPS.get() / count
    });
    assert!(many <= few + few / 2, "{few} and {many} for each replica");
}
