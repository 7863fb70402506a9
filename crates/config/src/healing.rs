//! The keys `ottla.heal.*`, with which the controller moves replicas by itself, and the list of demoted brokers.

use std::time::Duration;

use super::dynamic::{Layers, broker_number};
use crate::key_name;

/// The brokers that `ottla cluster demote` has named. It counts only as a dynamic config for all brokers.
pub const DEMOTED_BROKERS: &str = key_name!("ottla.demoted.brokers");
pub const PAUSED: &str = key_name!("ottla.heal.paused");
const DEAD_AFTER: &str = key_name!("ottla.heal.dead.broker.ms");
const FULL_AT: &str = key_name!("ottla.heal.full.disk.percent");

/// The ids in a value of [`DEMOTED_BROKERS`].
pub fn demoted_brokers(list: Option<&str>) -> Vec<i32> {
    let entries = list.unwrap_or_default().split(',');
    entries.filter_map(|id| id.trim().parse().ok()).collect()
}

/// What the controller is to heal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealingSettings {
    /// The replicas of a broker are copied to others when it has been dead for this long.
    pub dead_after: Option<Duration>,
    /// A disk is relieved when this percentage of it is used.
    pub full_at: Option<u8>,
    pub is_paused: bool,
}

impl HealingSettings {
    /// The dynamic configs of a single broker do not count, because another node can become the controller.
    pub fn from_layers(layers: &Layers<'_>) -> Self {
        let layers = Layers {
            broker: &(),
            ..*layers
        };
        let positive = |name| {
            u64::try_from(broker_number(name, &layers))
                .ok()
                .filter(|it| *it > 0)
        };
        let paused = layers.dynamic(PAUSED).next().map(str::to_owned);
        let fixed = || Some(layers.fixed.setting(PAUSED)?.value.to_string());
        Self {
            dead_after: positive(DEAD_AFTER).map(Duration::from_millis),
            full_at: positive(FULL_AT).and_then(|it| u8::try_from(it).ok()),
            is_paused: paused
                .or_else(fixed)
                .is_some_and(|it| it.trim().eq_ignore_ascii_case("true")),
        }
    }

    /// Whether any healing is turned on, paused or not.
    pub fn is_on(&self) -> bool {
        self.dead_after.is_some() || self.full_at.is_some()
    }
}

/// How many bytes a second a broker fetches for replicas that are moving to it. `None` if that has no limit.
pub fn copy_rate(layers: &Layers<'_>) -> Option<i64> {
    let rate = broker_number(key_name!("ottla.heal.bytes.per.second"), layers);
    (rate > 0 && HealingSettings::from_layers(layers).is_on()).then_some(rate)
}
