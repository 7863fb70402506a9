//! One entry of the configuration table, and the macro that declares the table.
//!
//! A key is declared once, with name, type, default, doc, update mode, validator, class and synonyms. Parsing,
//! DescribeConfigs, AlterConfigs, `ottla config docs` and the typed settings structs are all derived from that
//! declaration.

use thiserror::Error;

use super::check::Check;
use super::value::{ConfigType, HIDDEN, Value};

/// Whether and how a broker config can be changed while the broker runs (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Only by a restart.
    ReadOnly,
    /// Per broker.
    PerBroker,
    /// Per broker or for the whole cluster.
    ClusterWide,
}

impl UpdateMode {
    /// The name Kafka's documentation uses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ReadOnly => "read-only",
            Self::PerBroker => "per-broker",
            Self::ClusterWide => "cluster-wide",
        }
    }
}

/// What the broker does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Works as in Apache Kafka.
    Applied,
    /// Names a Java class. This one is built in; the broker refuses to start with any other.
    BuiltIn(&'static str),
    /// Accepted, validated and shown, but has no effect.
    NoEffect,
    /// Requests something that Ottla does not support; the text suggests an alternative.
    Unsupported(&'static str),
    /// Like `Unsupported`, but ignoring it would be unsafe, so the broker refuses to start.
    Unsafe(&'static str),
}

/// A broker key that provides the value of another key that is not set itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// Name of the broker key.
    pub name: &'static str,
    /// Factor from the unit of `name` to the unit of the key with this synonym.
    pub scale: i64,
}

impl Synonym {
    pub(super) const fn same(name: &'static str) -> Self {
        Self { name, scale: 1 }
    }

    pub(super) const fn minutes(name: &'static str) -> Self {
        Self {
            name,
            scale: 60_000,
        }
    }

    pub(super) const fn hours(name: &'static str) -> Self {
        Self {
            name,
            scale: 3_600_000,
        }
    }

    /// Converts `value` from the unit of this synonym to that of the key. A negative value means "no limit" and becomes
    /// -1, as in `KafkaConfig.logRetentionTimeMillis`.
    pub fn convert(&self, value: &str) -> String {
        match (self.scale, value.trim().parse::<i64>()) {
            (1, _) | (_, Err(_)) => value.to_owned(),
            (_, Ok(number)) if number < 0 => "-1".to_owned(),
            (scale, Ok(number)) => number.saturating_mul(scale).to_string(),
        }
    }
}

/// A key of the configuration table.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Its name in Apache Kafka, such as `log.segment.bytes`.
    pub name: &'static str,
    /// Type of the value.
    pub kind: ConfigType,
    /// The default as text; `None` if there is none.
    pub default: Option<&'static str>,
    /// Whether it can be changed while the broker runs. Topic configs are `ClusterWide`.
    pub update: UpdateMode,
    /// The validator for its value.
    pub check: Check,
    /// What the broker does with it.
    pub class: Class,
    /// Broker keys that it falls back to, by precedence.
    pub synonyms: &'static [Synonym],
    pub(super) raw_doc: &'static str,
}

impl Key {
    /// Parses `text` as a value of this key and validates it.
    pub fn parse(&self, text: &str) -> Result<Value, InvalidValue> {
        Value::parse_type(self.kind, text)
            .and_then(|value| self.check.verify(&value).map(|()| value))
            .map_err(|reason| InvalidValue {
                name: self.name.to_owned(),
                value: self.shown(text.trim()).unwrap_or_else(|| HIDDEN.to_owned()),
                reason,
            })
    }

    /// A short description, with the unit of the value.
    pub fn doc(&self) -> &'static str {
        self.raw_doc.trim()
    }

    /// Whether its value is secret.
    pub const fn is_sensitive(&self) -> bool {
        matches!(self.kind, ConfigType::Password)
    }

    /// A value as others may see it: `None` for a password, and a URL without its secrets.
    pub fn shown(&self, text: &str) -> Option<String> {
        (!self.is_sensitive()).then(|| super::url_secrets::hidden(text))
    }

    /// Whether it can only be changed by a restart.
    pub const fn is_read_only(&self) -> bool {
        matches!(self.update, UpdateMode::ReadOnly)
    }
}

/// An invalid value, with Kafka's message (`ConfigException`).
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("Invalid value {value} for configuration {name}: {reason}")]
pub struct InvalidValue {
    /// The key.
    pub name: String,
    /// The value, or `[hidden]`.
    pub value: String,
    /// Why it is invalid.
    pub reason: String,
}

/// Declares a settings struct and the table of its keys.
///
/// With a field: `field: type, "name" = default, update mode, check, class [, from [synonym("name"), ...]];`
/// Without: `Type "name" = default, update mode, check, class [, from [...]];`. `null` means "no default".
macro_rules! config_keys {
    (
        $(#[$struct_doc:meta])*
        $visibility:vis struct $settings:ident, keys $keys:ident {
            $(
                $(#[doc = $doc:literal])+
                $field:ident : $type:ty, $name:literal = $default:tt, $mode:ident,
                $check:ident $(($($bound:tt)*))?, $class:ident $(($hint:literal))?
                $(, from [$($synonym:ident($synonym_name:literal)),* $(,)?])?;
            )*
        }
        $(without_field {
            $(
                $(#[doc = $other_doc:literal])+
                $other_kind:ident $other_name:literal = $other_default:tt, $other_mode:ident,
                $other_check:ident $(($($other_bound:tt)*))?, $other_class:ident $(($other_hint:literal))?
                $(, from [$($other_synonym:ident($other_synonym_name:literal)),* $(,)?])?;
            )*
        })?
    ) => {
        $(#[$struct_doc])*
        #[derive(Clone, Debug, PartialEq)]
        $visibility struct $settings {
            $( $(#[doc = $doc])+ pub $field: $type, )*
        }

        #[allow(dead_code, reason = "all keys of a table may be without a field")]
        #[allow(unreachable_pub, reason = "other crates read only some of the tables")]
        pub const $keys: &[super::key::Key] = &[
            $( super::key::Key {
                name: $name,
                kind: <$type as super::value::Field>::KIND,
                default: super::key::default_value!($default),
                update: super::key::UpdateMode::$mode,
                check: super::check::Check::$check $(($($bound)*))?,
                class: super::key::Class::$class $(($hint))?,
                synonyms: &[$($(super::key::Synonym::$synonym($synonym_name)),*)?],
                raw_doc: concat!($($doc),+),
            }, )*
            $($( super::key::Key {
                name: $other_name,
                kind: super::value::ConfigType::$other_kind,
                default: super::key::default_value!($other_default),
                update: super::key::UpdateMode::$other_mode,
                check: super::check::Check::$other_check $(($($other_bound)*))?,
                class: super::key::Class::$other_class $(($other_hint))?,
                synonyms: &[$($(super::key::Synonym::$other_synonym($other_synonym_name)),*)?],
                raw_doc: concat!($($other_doc),+),
            }, )*)?
        ];

        impl $settings {
            /// Sets the field for `name`, if this struct has one, to a validated value.
            #[allow(dead_code, unused_variables, clippy::match_single_binding, reason = "all keys of a table may be without a field")]
            pub(super) fn assign(&mut self, name: &str, value: Option<&super::value::Value>) {
                match name {
                    $( $name => if let Some(value) = super::value::Field::from_value(value) {
                        self.$field = value;
                    }, )*
                    _ => {}
                }
            }
        }

        impl Default for $settings {
            fn default() -> Self {
                Self { $( $field: super::value::from_default(super::key::default_value!($default)), )* }
            }
        }
    };
}

macro_rules! default_value {
    (null) => {
        None
    };
    ($default:literal) => {
        Some(concat!($default))
    };
}

pub(super) use {config_keys, default_value};

/// The known key most similar to `name`, if any is similar enough.
pub(crate) fn did_you_mean(name: &str) -> Option<&'static str> {
    let similarity = |key: &&'static str| {
        strsim::normalized_damerau_levenshtein(&name.to_ascii_lowercase(), key)
    };
    let nearest = super::KEYS
        .iter()
        .map(|key| key.name)
        .max_by(|a, b| similarity(a).total_cmp(&similarity(b)))?;
    (similarity(&nearest) >= 0.75).then_some(nearest)
}
