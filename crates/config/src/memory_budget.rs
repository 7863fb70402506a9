//! Divides the memory of a node (`ottla.memory.bytes`) among the keys that limit what clients can make grow.
//!
//! Buffers and requests get fixed shares, unless their keys are set or have lower defaults. All kinds of state share one
//! budget (`state_budget.rs`), and the key of each becomes the size of that budget unless it is set.

use ottla_quorum::limits::MAX_MESSAGE_LEN;

use super::input::{Input, Settings};
use super::state_budget::{self, BudgetShare, StateKind};
use super::{BrokerConfig, Origin, Setting, Value, control_group, free_memory, key};
use crate::key_name;

const MEMORY: &str = "ottla.memory.bytes";
const REQUEST: &str = "socket.request.max.bytes";
const RECEIVE: &str = "ottla.receive.memory.bytes";
const SOCKETS: &str = "ottla.socket.memory.bytes";
/// The other half is left to the page cache.
const OF_MACHINE: Origin = Origin::Derived("half of the RAM");
const MIB: i64 = 1 << 20;
/// With less memory, the keys get the shares of this much.
const LEAST: i64 = 64 * MIB;

/// Each key, and the number by which the memory is divided for it.
const SHARES: [(&str, i64); 8] = [
    (RECEIVE, 8),
    // One request at a time may exceed the previous key.
    (REQUEST, 4),
    (SOCKETS, 8),
    ("ottla.decompression.memory.bytes", 16),
    // A follower has one response from each leader.
    ("replica.fetch.response.max.bytes", 64),
    ("log.cleaner.dedupe.buffer.size", 16),
    ("ottla.schema.registry.max.bytes", 32),
    ("ottla.metrics.group.offsets.max", 8192),
];

/// A kind for each key of state.
const STATE: [StateKind; 7] = [
    StateKind::Metadata,
    StateKind::GroupOffsets,
    StateKind::GroupMembers,
    StateKind::ProducerIds,
    StateKind::TransactionalIds,
    StateKind::FetchSessions,
    StateKind::ShareSessions,
];

/// Add the settings that follow from the memory, which is that of the control group or half of the machine's,
/// unless it is set.
pub(super) fn complete(input: &Input<'_>, settings: &mut Settings) {
    let read = |path: &_| {
        let bytes = (input.read)(path).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    };
    let of_machine =
        || free_memory::machine_memory(&read).map(|(_, total)| (total / 2, OF_MACHINE));
    let of_group =
        control_group::memory_limit(&read).map(|it| (it, Origin::Derived("the control group")));
    if let Some((bytes, origin)) = of_group.or_else(of_machine) {
        let value = Value::Long(bytes.cast_signed());
        settings
            .entry(MEMORY.to_owned())
            .or_insert(Setting { value, origin });
    }
    let is_of_machine = settings
        .get(MEMORY)
        .is_some_and(|it| it.origin == OF_MACHINE);
    let Some(memory) = settings.get(MEMORY).and_then(limit_of) else {
        return;
    };
    let memory = memory.max(LEAST);
    let is_broker = is_broker(settings);
    let has_queue_limit = (settings
        .get(key_name!("queued.max.request.bytes"))
        .and_then(limit_of))
    .is_some();
    let batch = settings
        .get(key_name!("message.max.bytes"))
        .and_then(limit_of);
    // With less, a voter would refuse to start, or a batch that the operator allows would not fit.
    let least_request = (MAX_MESSAGE_LEN as i64).max(batch.unwrap_or(0) + MIB);
    let mut derive = |name: &str, value: Option<Value>| {
        if let Some(value) = value {
            let origin = Origin::Derived(MEMORY);
            (settings.entry(name.to_owned())).or_insert(Setting { value, origin });
        }
    };
    for (name, divisor) in SHARES {
        let share = match name {
            RECEIVE if has_queue_limit => continue,
            // The kernel limits the sockets of the whole machine itself.
            SOCKETS if is_of_machine => continue,
            REQUEST => (memory / divisor).max(least_request),
            _ => memory / divisor,
        };
        derive(name, below_default(name, share));
    }
    let budget = state_budget::size(memory as usize) as i64;
    for kind in STATE {
        let value = match kind {
            // A node that is only a controller has little else, and no logs for its partitions.
            StateKind::Metadata if !is_broker => Some(Value::Long(memory)),
            // Sessions only save work, so they do not take more room from the others than their defaults.
            StateKind::FetchSessions | StateKind::ShareSessions => {
                below_default(kind.key(), budget)
            }
            _ => Some(Value::Long(budget)),
        };
        derive(kind.key(), value);
    }
}

fn is_broker(settings: &Settings) -> bool {
    let roles = settings.get(key_name!("process.roles"));
    roles.is_none_or(|roles| roles.value.to_string().contains("broker"))
}

fn limit_of(setting: &Setting) -> Option<i64> {
    setting.value.as_i64().filter(|bytes| *bytes > 0)
}

/// `share` as a value of the key, if it limits more than the default does.
fn below_default(name: &str, share: i64) -> Option<Value> {
    let key = key(name)?;
    let default = key.default.and_then(|text| text.parse().ok());
    (share < default.unwrap_or(i64::MAX)).then(|| key.parse(&share.to_string()).ok())?
}

/// In MiB if that is exact, which is also how it can be set.
fn readable(number: i64) -> String {
    match number % MIB {
        0 => format!("{}MiB", number / MIB),
        _ => number.to_string(),
    }
}

impl BrokerConfig {
    /// The access of `kind` to the budget for state. `None` without a limit on memory, and on a node that is only a controller.
    pub fn budget_share(&self, kind: StateKind) -> Option<BudgetShare> {
        let memory = limit_of(self.setting(MEMORY)?)?.max(LEAST);
        let own = self.setting(kind.key());
        is_broker(&self.settings).then(|| BudgetShare {
            usage: self.state_usage.clone(),
            kind,
            memory: memory as usize,
            is_bound: own.is_none_or(|own| own.origin == Origin::Derived(MEMORY)),
        })
    }

    /// A line for the log with the limit on memory and the keys that follow from it. `None` without a limit.
    pub fn memory_summary(&self) -> Option<String> {
        let memory = self.setting(MEMORY)?;
        let derived = SHARES.iter().filter_map(|(name, _)| {
            let setting = self.setting(name);
            let setting = setting.filter(|it| it.origin == Origin::Derived(MEMORY))?;
            Some(format!(" {name}={}", readable(setting.value.as_i64()?)))
        });
        let state = self.budget_share(StateKind::Metadata).map(|share| {
            let mib = state_budget::size(share.memory) >> 20;
            format!("; topics, groups, producers and sessions share {mib} MiB")
        });
        Some(format!(
            "the memory limit is {} MiB ({MEMORY}, {}){}; keys that follow from it:{}",
            limit_of(memory)? / MIB,
            memory.origin,
            state.unwrap_or_default(),
            derived.collect::<String>()
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::Path;

    use super::*;
    use crate::load::load;

    /// The configuration in a control group with this `memory.max`.
    fn config(limit: &str, overrides: &[&str]) -> BrokerConfig {
        let read = |path: &Path| match path.to_str() {
            Some("/proc/self/cgroup") => Ok(b"0::/".to_vec()),
            Some("/proc/self/mountinfo") => Ok(b"1 0 0:1 / /cg rw - cgroup2 none rw".to_vec()),
            Some("/cg/memory.max") => Ok(limit.as_bytes().to_vec()),
            _ => Err(io::Error::from(io::ErrorKind::NotFound)),
        };
        let input = Input {
            overrides: overrides.iter().map(|text| (*text).to_owned()).collect(),
            read: &read,
            ..Input::default()
        };
        load(&input).1.unwrap()
    }

    #[test]
    fn each_key_gets_a_valid_share_that_never_exceeds_its_default() {
        let unlimited = config("max", &[]);
        assert_eq!(unlimited.memory_summary(), None);
        for bits in 10..62 {
            let limited = config(&(1_u64 << bits).to_string(), &[]);
            for (name, divisor) in SHARES {
                let least = if name == REQUEST { MAX_MESSAGE_LEN } else { 0 };
                let share = least.max(((1 << bits).max(LEAST) / divisor) as usize);
                let expected = unlimited.limit(name).map_or(share, |most| most.min(share));
                assert_eq!(limited.limit(name), Some(expected), "{name} of 2^{bits}");
            }
        }
    }

    #[test]
    fn each_kind_of_state_may_use_the_whole_budget() {
        for (mib, budget) in [(1, 21), (256, 85), (1024, 756), (16_384, 14_196)] {
            let limited = config(&(mib * MIB).to_string(), &[]);
            for kind in &STATE[..5] {
                assert_eq!(limited.limit(kind.key()).unwrap() >> 20, budget, "{kind:?}");
            }
            let sessions = limited.limit(StateKind::FetchSessions.key());
            assert_eq!(sessions.unwrap() >> 20, budget.min(200));
            let line = limited.memory_summary().unwrap();
            assert!(line.contains(&format!(" share {budget} MiB;")), "{line}");
        }
    }

    #[test]
    fn without_a_limit_the_budget_is_half_of_the_machine() {
        let read = |path: &Path| match path.to_str() {
            Some("/proc/meminfo") => Ok(b"MemTotal: 2097152 kB\nMemFree: 1024 kB\n".to_vec()),
            _ => Err(io::Error::from(io::ErrorKind::NotFound)),
        };
        let input = Input {
            read: &read,
            ..Input::default()
        };
        let of_machine = load(&input).1.unwrap();
        assert_eq!(of_machine.limit(MEMORY), Some(1 << 30));
        assert_eq!(of_machine.limit(RECEIVE), Some(128 << 20));
        assert_eq!(of_machine.limit(StateKind::Metadata.key()), Some(756 << 20));
        assert_eq!(of_machine.limit(SOCKETS), None);
    }

    #[test]
    fn a_voter_starts_with_any_limit() {
        let voter = [
            "node.id=1",
            "controller.quorum.voters=1@127.0.0.1:9193,2@127.0.0.1:9293,3@127.0.0.1:9393",
        ];
        for mib in [1, 128, 256] {
            let limited = config(&(mib * MIB).to_string(), &voter);
            assert_eq!(limited.limit(REQUEST), Some(MAX_MESSAGE_LEN));
        }
    }

    #[test]
    fn what_the_operator_has_set_stays() {
        let limited = config("268435456", &["ottla.receive.memory.bytes=200MiB"]);
        assert_eq!(limited.ottla.ottla_receive_memory_bytes, 200 * MIB);
        assert_eq!(limited.log.log_cleaner_dedupe_buffer_size, 16 * MIB);
        let line = limited.memory_summary().unwrap();
        assert!(line.contains("is 256 MiB (ottla.memory.bytes, derived from the control group)"));
        assert!(line.contains(" log.cleaner.dedupe.buffer.size=16MiB "));
        assert!(!line.contains("ottla.receive.memory.bytes"));

        let of_kafka = ["queued.max.request.bytes=200MiB", "message.max.bytes=80MiB"];
        let of_kafka = config("268435456", &of_kafka);
        assert_eq!(of_kafka.ottla.ottla_receive_memory_bytes, 256 * MIB);
        assert_eq!(of_kafka.limit(REQUEST), Some(81 << 20));

        let raised = config("268435456", &["ottla.memory.bytes=1GiB"]);
        assert_eq!(raised.ottla.ottla_receive_memory_bytes, 128 * MIB);
        let ignored = config("268435456", &["ottla.memory.bytes=0"]);
        assert_eq!(ignored.ottla, config("max", &[]).ottla);
        assert_eq!(ignored.memory_summary(), None);
    }
}
