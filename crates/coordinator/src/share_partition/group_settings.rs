//! The settings of a share group that apply to its partitions.

use std::time::Duration;

use ottla_config::DynamicGroupConfig;
use ottla_config::offset_reset::OffsetReset;
use ottla_partition::Isolation;

use super::state::ShareLimits;

/// The settings of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareGroupSettings {
    /// Limits for each partition.
    pub limits: ShareLimits,
    /// Whether records of open and aborted transactions are delivered.
    pub isolation: Isolation,
    /// Where the group starts to read.
    pub offset_reset: OffsetReset,
}

impl ShareGroupSettings {
    /// The settings of a group with this configuration. `serves_dead_letters`: the cluster's `share.version` has them.
    pub fn new(config: &DynamicGroupConfig, serves_dead_letters: bool) -> Self {
        let lock_ms = u64::try_from(config.share_record_lock_duration_ms).unwrap_or(0);
        let is_committed = config.share_isolation_level == "read_committed";
        Self {
            limits: ShareLimits {
                deliveries: i16::try_from(config.share_delivery_count_limit).unwrap_or(i16::MAX),
                record_locks: config.share_partition_max_record_locks.into(),
                lock_duration: Duration::from_millis(lock_ms),
                may_renew: config.share_renew_acknowledge_enable,
                has_dead_letters: serves_dead_letters
                    && !config.errors_deadletterqueue_topic_name.is_empty(),
            },
            isolation: match is_committed {
                true => Isolation::ReadCommitted,
                false => Isolation::ReadUncommitted,
            },
            offset_reset: OffsetReset::parse(&config.share_auto_offset_reset)
                .unwrap_or(OffsetReset::Latest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::BrokerConfig;
    use ottla_config::dynamic_group::effective;

    #[test]
    fn group_configs_override_the_brokers() {
        let broker = BrokerConfig::with_overrides([("group.share.delivery.count.limit", "7")]);
        let broker = broker.unwrap();
        let configs = [
            ("share.record.lock.duration.ms", "15000"),
            ("share.isolation.level", "read_committed"),
            ("share.auto.offset.reset", "by_duration:PT1H"),
            ("share.renew.acknowledge.enable", "false"),
            ("errors.deadletterqueue.topic.name", "dlq.t"),
        ];
        let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = effective(&configs.into(), &broker);
        let settings = ShareGroupSettings::new(&config, true);
        let expected = ShareGroupSettings {
            limits: ShareLimits {
                deliveries: 7,
                record_locks: 2000,
                lock_duration: Duration::from_secs(15),
                may_renew: false,
                has_dead_letters: true,
            },
            isolation: Isolation::ReadCommitted,
            offset_reset: OffsetReset::ByDuration(Duration::from_secs(3600)),
        };
        assert_eq!(settings, expected);
        let settings = ShareGroupSettings::new(&config, false);
        assert!(!settings.limits.has_dead_letters);
    }
}
