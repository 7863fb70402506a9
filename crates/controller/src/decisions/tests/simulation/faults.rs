//! How nodes start, stop and fail.

use ottla_protocol::declared::ottla_presence::{INCOMPLETE, UNSYNCED};

use super::*;

impl Simulation {
    pub(super) fn start(&mut self, broker: i32) {
        if self.is_running(broker) || self.standalone.is_some_and(|it| it != broker) {
            return;
        }
        let disk = self.disk(broker);
        let previous_epoch = disk.clean_epoch.take().unwrap_or(-1);
        let directories = disk.directories.clone();
        self.world
            .launch(broker, directories, previous_epoch, Memory::default());
        if self.standalone.is_some() {
            let request = self.world.process(broker).request.clone();
            let response = self
                .world
                .run(|it, _| it.register_broker(&request, CLUSTER_ID).unwrap());
            self.world.process(broker).epoch = Some(response.broker_epoch);
            self.world.run(|it, _| it.unfence_broker(BrokerId(broker)));
        }
    }

    /// A controlled shutdown, as far as the broker reaches the controller.
    pub(super) fn stop(&mut self, broker: i32) -> Outcome {
        let Some(process) = &self.world.processes[broker as usize] else {
            return Ok(());
        };
        let epoch = process.epoch;
        let has_opened = process.state.view.is_some();
        if let Some(epoch) = epoch.filter(|_| !process.is_paused) {
            self.world
                .run(|it, _| it.shut_down_broker(BrokerId(broker)));
            self.world.heartbeat(broker, epoch, true);
            self.check_decisions()?;
        }
        self.world.kill(broker);
        if has_opened {
            let disk = self.disk(broker);
            disk.synced = disk.log.len();
            disk.may_be_late = disk.history == UNSYNCED;
            disk.clean_epoch = epoch;
        }
        Ok(())
    }

    pub(super) fn cut_power(&mut self, broker: i32) {
        self.world.kill(broker);
        let disk = self.disk(broker);
        disk.log.truncate(disk.synced);
        disk.high_watermark = disk.high_watermark.min(disk.synced);
    }

    pub(super) fn black_out(&mut self) {
        BROKERS
            .into_iter()
            .for_each(|broker| self.cut_power(broker));
        self.fail_over();
    }

    /// One disk is replaced at a time, of a broker that is known to be down, and only if another replica has all committed
    /// records on disk.
    pub(super) fn replace_disk(&mut self, broker: i32) {
        let view = self.latest();
        let has_copy = |other: &BrokerId| {
            let disk = &self.disks[other.0 as usize];
            other.0 != broker
                && !view.partition.adding_replicas.contains(other)
                && disk.log[..disk.synced].starts_with(&self.committed)
        };
        let is_rebuilding = |other: &BrokerId| self.disks[other.0 as usize].history == INCOMPLETE;
        let replicas = &view.partition.replicas;
        if self.is_running(broker)
            || view.image.cluster.is_active(BrokerId(broker))
            || !replicas.iter().any(has_copy)
            || replicas.iter().any(is_rebuilding)
        {
            return;
        }
        self.wipe(broker);
    }

    pub(super) fn wipe(&mut self, broker: i32) {
        *self.disk(broker) = Disk {
            directories: vec![self.new_directory()],
            history: INCOMPLETE,
            ..Disk::default()
        };
    }

    pub(super) fn fail_over(&mut self) {
        if self.standalone.is_none() {
            self.activate_controller(Vec::new());
        }
    }

    /// Another controller claims an epoch with these records.
    pub(super) fn activate_controller(&mut self, mut records: Vec<MetadataRecord>) {
        records.extend(
            self.world
                .cluster
                .decide(|it| it.repair_partitions(&records)),
        );
        self.world.append_all(&records);
        self.world.fail_over();
    }

    pub(super) fn impair(&mut self, broker: i32, impairment: Impairment) {
        if let Some(process) = &mut self.world.processes[broker as usize] {
            match impairment {
                Impairment::Isolate => process.is_paused = true,
                Impairment::DelayMetadata => process.state.is_metadata_delayed = true,
                Impairment::StallFetcher => process.state.is_fetcher_stalled = true,
                Impairment::SlowDisk => process.state.is_disk_slow = true,
            }
        }
    }

    pub(super) fn recover(&mut self, broker: i32) {
        if let Some(process) = &mut self.world.processes[broker as usize] {
            process.is_paused = false;
            process.state.is_metadata_delayed = false;
            process.state.is_fetcher_stalled = false;
            process.state.is_disk_slow = false;
        }
    }
}
