//! Gets what `cluster_health` compares between the brokers. Listeners and racks are in the metadata, so each broker lists
//! their problems among its own. For their settings, the brokers have to be asked.

use ottla_client::configs;
use ottla_client::other_listeners::OtherListeners;
use ottla_config::{Endpoint, dynamic};
use ottla_health::{DeletionSettings, compare_listeners, single_rack};
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_security::{Operation, Resource};
use ottla_telemetry::problem::Problem;

use super::cluster::Cluster;

impl Cluster<'_> {
    /// What is wrong with listeners and racks. A node whose metadata may be out of date says nothing.
    pub(super) fn compare_registrations(&self) -> Vec<Problem> {
        if self.is_single_node() || self.is_cut_off() {
            return Vec::new();
        }
        let registered = self.image.cluster.brokers().map(|it| it.record());
        let running = Vec::from_iter(registered.filter(|it| !it.fenced));
        let listeners = self.reader.broker.config().open_listeners();
        let bound = Vec::from_iter(listeners.map(|it| it.endpoint.clone()));
        let mut problems = compare_listeners(&running, &bound);

        let racks = self.image.cluster.brokers().filter_map(|it| {
            let rack = it.record().rack.as_deref()?;
            Some((it.id().0, rack, it.has_uncordoned_dirs()))
        });
        problems.extend(single_rack(&Vec::from_iter(racks), || self.topics()));
        problems
    }

    /// Ask the running brokers for their settings. The function waits for them, and leaves out those that do not tell.
    pub(super) fn ask_settings(&self) -> impl FnOnce() -> Vec<(i32, DeletionSettings)> {
        let may_see = self.allows(Operation::DescribeConfigs, Resource::Cluster);
        let others = self.running_others().filter(|_| may_see);
        let asked = Vec::from_iter(others.map(|id| (id, self.peers.ask(id, request(id), 4))));
        move || {
            let mut all = vec![(self.own_id(), self.own_settings())];
            for (id, pending) in asked {
                let results = pending.wait().map(|it| it.results).unwrap_or_default();
                if let Some(result) = results.first() {
                    let value = |key: &str| configs::value(&result.configs, key).map(str::to_owned);
                    all.push((id, DeletionSettings::from_configs(value)));
                }
            }
            all
        }
    }

    /// Try the addresses that only clients use. The function waits for the outcome.
    pub(super) fn probe_listeners(&self) -> impl FnOnce() -> Vec<(i32, Problem)> {
        let used = self.reader.broker.config().inter_broker_listener().ok();
        let mut listeners = OtherListeners::default();
        let registered = self.image.cluster.brokers().map(|it| it.record());
        for record in registered.filter(|it| !it.fenced) {
            for endpoint in &record.end_points {
                if used.as_ref().is_none_or(|it| it.name != endpoint.name) {
                    let address = Endpoint {
                        host: endpoint.host.clone(),
                        port: endpoint.port,
                    };
                    listeners.add(record.broker_id.0, &endpoint.name, address);
                }
            }
        }
        let pending = self.peers.probe(listeners);
        move || pending.wait().unwrap_or_default()
    }

    fn own_settings(&self) -> DeletionSettings {
        let layers = self.reader.broker.metadata().layers(&self.image, &());
        DeletionSettings::from_configs(|key| {
            dynamic::describe_broker(ottla_config::key(key)?, &layers).value
        })
    }
}

fn request(broker: i32) -> DescribeConfigsRequest {
    let keys = DeletionSettings::keys().map(configs::text);
    let resource = DescribeConfigsResource::default()
        .with_resource_type(configs::BROKER)
        .with_resource_name(configs::text(&broker.to_string()))
        .with_configuration_keys(Some(keys.collect()));
    DescribeConfigsRequest::default().with_resources(vec![resource])
}
