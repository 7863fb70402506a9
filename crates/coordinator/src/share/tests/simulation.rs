//! Simulation of the leaders of shared partitions with random failures; each seed is one run. After each step, the stored
//! state must be what the accepted requests have made it.

use std::collections::BTreeMap;

use ottla_protocol::testing::{Random, seeds};

use super::*;

/// What the shard should have stored for a partition.
#[derive(Clone, Debug, Default)]
struct Model {
    state_epoch: i32,
    /// Epoch of the last leader that has read the state since it was initialized.
    leader_epoch: i32,
    start_offset: i64,
    /// Delivery count and state by offset.
    offsets: BTreeMap<i64, (i16, i8)>,
}

struct Simulation {
    harness: Harness,
    random: Random,
    models: BTreeMap<i32, Model>,
    /// The highest leader epoch so far; leaders never go back.
    leader_epoch: i32,
}

#[test]
fn accepted_changes_survive_crashes() {
    for seed in seeds(60) {
        let mut simulation = Simulation {
            harness: Harness::new(),
            random: Random(seed),
            models: BTreeMap::new(),
            leader_epoch: 0,
        };
        for _ in 0..200 {
            simulation.step();
            simulation.check();
        }
    }
}

impl Simulation {
    fn step(&mut self) {
        let fails = self.random.chance(10);
        self.harness.append_failure = fails.then_some(AppendFailure::Storage);
        let partition = i32::from(self.random.chance(50));
        match self.random.below(12) {
            0 => self.initialize(partition),
            1 => self.new_leader(partition),
            2 if self.random.chance(20) => {
                let deleted = self
                    .harness
                    .ask(ShareRequest::Delete(key(partition), i32::MAX));
                if deleted == DONE {
                    self.models.remove(&partition);
                }
            }
            3 => self.harness.restart(),
            4 => self.harness.sleep(700),
            _ => self.write(partition),
        }
        self.harness.append_failure = None;
    }

    fn initialize(&mut self, partition: i32) {
        let state_epoch = self
            .models
            .get(&partition)
            .map_or(0, |model| model.state_epoch)
            + 1;
        let start_offset = self.random.below(50).cast_signed();
        let request = initialize(partition, state_epoch, start_offset);
        if self.harness.ask(request) == DONE {
            let model = Model {
                state_epoch,
                start_offset,
                ..Model::default()
            };
            self.models.insert(partition, model);
            if state_epoch > 1 {
                let outdated = initialize(partition, state_epoch - 1, 0);
                assert_eq!(self.harness.ask(outdated), failed(FencedStateEpoch));
            }
        }
    }

    fn new_leader(&mut self, partition: i32) {
        self.leader_epoch += 1;
        let read = self
            .harness
            .ask(ShareRequest::Read(key(partition), self.leader_epoch));
        let Some(model) = self.models.get_mut(&partition) else {
            let expected = ShareResponse::State(Err(StateError::UninitializedRead));
            return assert_eq!(read, expected);
        };
        if read.error().is_none() {
            model.leader_epoch = self.leader_epoch;
            let old = update((model.state_epoch, self.leader_epoch - 1), -1, &[]);
            let old = self.harness.ask(write(partition, old));
            assert_eq!(old, failed(FencedLeaderEpoch));
        }
    }

    fn write(&mut self, partition: i32) {
        let Some(model) = self.models.get(&partition) else {
            return;
        };
        let mut next = model.clone();
        let mut update = update((model.state_epoch, self.leader_epoch), -1, &[]);
        for _ in 0..self.random.below(4) {
            let first_offset = next.start_offset + self.random.below(30).cast_signed();
            let batch = StateBatch {
                first_offset,
                last_offset: first_offset + self.random.below(10).cast_signed(),
                delivery_state: [0, 2, 4][self.random.below(3) as usize],
                delivery_count: 1 + i16::try_from(self.random.below(4)).unwrap(),
            };
            for offset in batch.first_offset..=batch.last_offset {
                let state = next.offsets.entry(offset).or_default();
                *state = (*state).max((batch.delivery_count, batch.delivery_state));
            }
            update.batches.push(batch);
        }
        if self.random.chance(30) {
            next.start_offset += self.random.below(15).cast_signed();
            update.start_offset = next.start_offset;
            next.offsets = next.offsets.split_off(&next.start_offset);
        }
        if self.harness.ask(write(partition, update)) == DONE {
            self.models.insert(partition, next);
        }
    }

    fn check(&mut self) {
        for partition in 0..2 {
            let ShareResponse::Summary(Ok(summary)) =
                self.harness.ask(ShareRequest::Summarize(key(partition)))
            else {
                panic!("no summary");
            };
            let Some(model) = self.models.get(&partition) else {
                assert_eq!(summary, StateSummary::NONE);
                continue;
            };
            let found = (
                summary.state_epoch,
                summary.leader_epoch,
                summary.start_offset,
            );
            let expected = (model.state_epoch, model.leader_epoch, model.start_offset);
            assert_eq!(found, expected);
            let batches = &self.harness.shard.states[&key(partition)]
                .current
                .state_batches;
            let offsets = batches.iter().flat_map(|batch| {
                let state = (batch.delivery_count, batch.delivery_state);
                (batch.first_offset..=batch.last_offset).map(move |offset| (offset, state))
            });
            assert_eq!(offsets.collect::<BTreeMap<_, _>>(), model.offsets);
        }
    }
}
