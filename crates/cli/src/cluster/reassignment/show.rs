//! Prints a plan: its moves, and what each broker and directory has before and afterwards.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write, stdout};

use ottla_text::size;
use serde_json::{Value, json};

use super::Plan;
use super::steps::Step;
use crate::cluster::disks::Directory;
use crate::connect::CommandError;
use crate::table::Table;

impl Plan {
    pub(in crate::cluster) fn print(&self, json: bool) -> Result<(), CommandError> {
        if self.steps.is_empty() {
            match self.leaders.len() {
                0 => eprintln!("Nothing has to move."),
                count => eprintln!(
                    "No replica has to move; {count} partitions get their preferred leader."
                ),
            }
        } else {
            self.print_tables(json)?;
        }
        if !self.moves.is_empty() {
            let copies: usize = self.moves.iter().map(|one| one.added().len()).sum();
            let bytes: u64 = self.moves.iter().map(|one| self.bytes(one)).sum();
            eprintln!(
                "{} partitions change; {copies} replicas with {} are copied.",
                self.moves.len(),
                size(bytes as f64)
            );
        }
        if let count @ 1.. = self.between_directories().count() {
            let bytes: u64 = self.between_directories().map(|step| step.bytes).sum();
            eprintln!(
                "{count} replicas with {} move to another directory of their broker.",
                size(bytes as f64)
            );
        }
        for note in &self.notes {
            eprintln!("{note}");
        }
        Ok(())
    }

    pub(super) fn between_directories(&self) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(|step| step.reassignment.is_none())
    }

    fn print_tables(&self, json: bool) -> Result<(), CommandError> {
        let mut tables = vec![self.partitions(json), self.directory_moves(json)];
        if !json {
            tables.extend([self.brokers(), self.directories()]);
        }
        tables.retain(|table| !table.is_empty());
        for (at, table) in tables.into_iter().enumerate() {
            if at == 0 || json {
                table.print()?;
            } else {
                write!(stdout(), "\n{}", table.text(stdout().is_terminal()))?;
            }
        }
        Ok(())
    }

    fn partitions(&self, json: bool) -> Table {
        let mut table = Table::new(
            json,
            &["topic", "partition", "replicas", "newReplicas", "bytes"],
        );
        for one in &self.moves {
            table.row([
                one.partition.topic.clone().into(),
                one.partition.partition.0.into(),
                json!(one.before),
                json!(one.after),
                self.bytes(one).into(),
            ]);
        }
        table
    }

    /// In JSON these rows have the fields of the others too.
    fn directory_moves(&self, json: bool) -> Table {
        let columns = &[
            "topic",
            "partition",
            "broker",
            "directory",
            "newDirectory",
            "bytes",
            "replicas",
            "newReplicas",
        ];
        let mut table = Table::new(json, columns).with_json_only(2);
        for step in self.between_directories() {
            let (broker, from) = &step.from[0];
            let (_, to) = &step.to[0];
            let [before, after] = self.replicas(&step.partition);
            table.row([
                step.partition.topic.clone().into(),
                step.partition.partition.0.into(),
                json!(broker),
                json!(from),
                json!(to),
                step.bytes.into(),
                json!(before),
                json!(after),
            ]);
        }
        table
    }

    fn brokers(&self) -> Table {
        // The replicas, the leaders and the bytes of each broker, before and afterwards.
        let mut sums = BTreeMap::from_iter(
            self.layout
                .brokers
                .iter()
                .map(|it| (it.id, [[0_u64; 3]; 2])),
        );
        for partition in self.layout.partitions.keys() {
            let bytes = self.sizes.get(partition).copied().unwrap_or(0);
            for (time, brokers) in self.replicas(partition).into_iter().enumerate() {
                for (at, broker) in brokers.iter().enumerate() {
                    let [replicas, leaders, total] = &mut sums.entry(*broker).or_default()[time];
                    *replicas += 1;
                    *leaders += u64::from(at == 0);
                    *total += bytes;
                }
            }
        }
        let columns = &[
            "broker",
            "rack",
            "replicas",
            "newReplicas",
            "leaders",
            "newLeaders",
            "size",
            "newSize",
            "disk",
            "newDisk",
        ];
        let mut table = Table::new(false, columns);
        for (id, [before, after]) in sums {
            let broker = self.layout.brokers.iter().find(|broker| broker.id == id);
            let [fill, new_fill] = fills(self.filled(id));
            table.row([
                id.into(),
                json!(broker.and_then(|broker| broker.rack.as_ref())),
                before[0].into(),
                after[0].into(),
                before[1].into(),
                after[1].into(),
                one_word(before[2]),
                one_word(after[2]),
                fill,
                new_fill,
            ]);
        }
        table
    }

    /// The directories of the brokers that have several.
    fn directories(&self) -> Table {
        let mut table = Table::new(
            false,
            &["broker", "directory", "size", "newSize", "disk", "newDisk"],
        );
        for (id, _) in self.disks.iter().filter(|(_, dirs)| dirs.len() > 1) {
            for (dir, own) in self.filled(*id) {
                let [fill, new_fill] = fills([(dir, own)].into_iter());
                table.row([
                    json!(id),
                    json!(dir.path),
                    one_word(dir.own()),
                    one_word(own),
                    fill,
                    new_fill,
                ]);
            }
        }
        table
    }

    /// The directories of a broker, each with the bytes of its replicas afterwards.
    fn filled(&self, broker: i32) -> impl Iterator<Item = (&Directory, u64)> {
        let afterwards = self.afterwards.get(&broker).into_iter().flatten().copied();
        self.disks
            .get(&broker)
            .into_iter()
            .flatten()
            .zip(afterwards)
    }
}

/// A size without a space, so that the columns can be split at spaces.
fn one_word(bytes: u64) -> Value {
    size(bytes as f64).replace(' ', "").into()
}

/// How full these directories are together, before and afterwards.
fn fills<'a>(dirs: impl Iterator<Item = (&'a Directory, u64)>) -> [Value; 2] {
    let mut total = 0;
    let mut used = [0; 2];
    for (dir, own) in dirs {
        total += dir.total;
        used = [used[0] + dir.used, used[1] + dir.used_with(own)];
    }
    used.map(|used| {
        json!((total > 0).then(|| format!("{:.0}%", used as f64 / total as f64 * 100.0)))
    })
}
