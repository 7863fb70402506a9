//! Limits how fast connections are accepted: `max.connection.creation.rate`, for the broker and for each listener
//! (KIP-612).
//!
//! A listener that exceeds a limit pauses, for at most one quota window; no connection is refused. The inter-broker
//! listener has only its own limit.

use std::collections::HashMap;
use std::time::Duration;

use ottla_config::ConnectionLimits;
use ottla_partition::quota::rate::{Rate, Windows};
use ottla_partition::quota::throttle::rate_throttle_ms;

/// The rates at which connections were accepted.
#[derive(Debug, Default)]
pub(super) struct ConnectionRates {
    of_broker: Rate,
    of_listener: HashMap<String, Rate>,
}

impl ConnectionRates {
    /// Count a connection, and return for how long its listener has to pause.
    pub(super) fn record(
        &mut self,
        limits: &ConnectionLimits,
        windows: &Windows,
        listener: &str,
        now_ms: i64,
    ) -> Duration {
        let throttle_ms = |rate: &mut Rate, limit: u32| {
            rate.record(windows, 1.0, now_ms);
            let measured = rate.measure(windows, now_ms);
            rate_throttle_ms(measured, limit.into(), rate.window_ms(windows, now_ms))
        };
        let of_broker = limits.rate_of_broker(listener);
        let of_broker = of_broker.map(|limit| throttle_ms(&mut self.of_broker, limit));
        let of_listener = limits
            .rate_of_listener(listener)
            .map(|limit| throttle_ms(self.of_listener.entry(listener.into()).or_default(), limit));
        let ms = i64::from(of_broker.max(of_listener).unwrap_or(0)).min(windows.size_ms);
        Duration::from_millis(ms.unsigned_abs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::BrokerConfig;
    use ottla_config::dynamic::Layers;

    /// How many of the connections that queue up at `listener` are accepted in 100 seconds, of at most 100,000.
    fn accepted(key: &str, listener: &str) -> usize {
        let config = BrokerConfig::with_overrides([
            ("listeners", "PLAINTEXT://:9092,OUTSIDE://:9093"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT",
            ),
            (key, "20"),
        ]);
        let limits = ConnectionLimits::new(&Layers::from_config(&config.unwrap()));
        let windows = Windows::new(11, 1);
        let (mut rates, mut now_ms) = (ConnectionRates::default(), 0);
        let in_time = (0..100_000).take_while(|_| {
            now_ms += rates
                .record(&limits, &windows, listener, now_ms)
                .as_millis() as i64;
            now_ms < 100_000
        });
        in_time.count()
    }

    #[test]
    fn the_limit_of_the_broker_spares_the_inter_broker_listener() {
        let key = "max.connection.creation.rate";
        let outside = accepted(key, "OUTSIDE");
        assert!((1_800..2_400).contains(&outside), "{outside}");
        assert_eq!(accepted(key, "PLAINTEXT"), 100_000);
    }

    #[test]
    fn the_limit_of_a_listener_applies_to_it_alone() {
        let key = "listener.name.plaintext.max.connection.creation.rate";
        let own = accepted(key, "PLAINTEXT");
        assert!((1_800..2_400).contains(&own), "{own}");
        assert_eq!(accepted(key, "OUTSIDE"), 100_000);
    }
}
