//! Two simulated clusters, with the kills, power cuts, full disks and elections of the tests of `replica`. One mirrors the
//! other, and its producers keep trying to write. With half of the seeds, the source is set back to an earlier state once.

use ottla_protocol::testing::{Random, seeds};

use super::*;
use crate::replica::tests::simulation::Simulation;

struct Pair {
    random: Random,
    source: Simulation,
    mirror: Simulation,
    clock: Arc<ManualClock>,
    /// Each broker that believes that it leads, with a response that is on its way to it.
    leaders: Vec<(Leader, Option<PartitionData>)>,
    /// What the source has committed, before and after it was set back.
    histories: Vec<Visible>,
    committed: Visible,
}

impl Pair {
    fn fetch(&mut self) {
        let led = self.mirror.leaders();
        let is_for = |leader: &Leader, it: &Arc<Partition>| {
            Arc::ptr_eq(&leader.led.partition, it) && leader.led.leader_epoch == it.leader_epoch()
        };
        self.leaders
            .retain(|(leader, _)| led.iter().any(|it| is_for(leader, it)));
        for partition in &led {
            if !self
                .leaders
                .iter()
                .any(|(leader, _)| is_for(leader, partition))
            {
                self.leaders
                    .push((Leader::new(partition, &self.clock), None));
            }
        }
        // The metadata can name a leader that was deposed.
        let sources = self.source.leaders();
        let Some(source) = sources
            .get(self.random.below(2) as usize)
            .or(sources.first())
        else {
            return;
        };
        let (visible, history) = (
            Visible::from_partition(source),
            self.histories.last_mut().unwrap(),
        );
        if visible.end > history.end {
            *history = visible.clone();
        }
        for (leader, under_way) in &mut self.leaders {
            match under_way.take() {
                Some(_) if self.random.chance(5) => leader.fetcher.reconnect(),
                Some(data) => leader.receive(data),
                None => {}
            }
            leader.follow(source.leader_epoch());
            *under_way = leader.ask(&visible);
        }
    }

    /// The simulation itself checks that no replica loses or changes what is committed.
    fn check(&mut self) {
        for partition in self.mirror.leaders() {
            if partition.offsets().high_watermark.0 > self.committed.end {
                self.committed = Visible::from_partition(&partition);
                let copied = self.committed.records();
                assert!(
                    self.histories
                        .iter()
                        .any(|it| it.records().starts_with(&copied)),
                    "the mirror is no prefix of its source"
                );
            }
        }
    }

    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            self.source.step();
            self.mirror.step();
            self.fetch();
            self.check();
        }
    }
}

#[test]
fn a_mirror_is_a_prefix_of_its_source_or_has_stopped() {
    let (mut copied, mut stopped) = (0, 0);
    for seed in seeds(16) {
        println!("seed {seed}");
        let mut pair = Pair {
            random: Random(seed),
            source: Simulation::new(seed, None),
            mirror: Simulation::with_configs(seed / 2 * 4 + seed / 2 % 2, None, &AS_MIRROR),
            clock: Arc::new(ManualClock::new(Timestamp(0))),
            leaders: Vec::new(),
            histories: vec![Visible::default()],
            committed: Visible::default(),
        };
        pair.run(400);
        let is_set_back = seed % 2 == 1;
        if is_set_back {
            pair.source = Simulation::new(seed, None);
            (0..pair.random.below(200)).for_each(|_| pair.source.step());
            pair.source.reseed(!seed);
            pair.histories.push(Visible::default());
            for (leader, under_way) in &mut pair.leaders {
                leader.fetcher.reconnect();
                *under_way = None;
            }
        }
        pair.run(400);
        pair.source.heal();
        pair.mirror.heal();
        (0..100).for_each(|_| pair.fetch());
        pair.mirror.heal();
        pair.check();
        let is_equal = pair.committed.records() == pair.histories.last().unwrap().records();
        match pair.leaders[0].0.led.progress().condition.clone() {
            Condition::Copying if is_equal => copied += pair.committed.end,
            Condition::Stopped(_) if is_set_back && !is_equal => stopped += 1,
            other => panic!("{other:?}, equal: {is_equal}"),
        }
    }
    assert!(
        copied > 0 && stopped > 0,
        "{copied} records, {stopped} stops"
    );
}
