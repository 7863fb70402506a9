//! Typed config values: parsing, as in `ConfigDef.parseType`, and formatting.

use std::collections::BTreeMap;
use std::fmt;

use super::double;

/// The type of a value, with the ids of DescribeConfigs (`ConfigType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigType {
    /// `true` or `false`.
    Boolean = 1,
    /// String.
    String = 2,
    /// 32-bit integer.
    Int = 3,
    /// 16-bit integer.
    Short = 4,
    /// 64-bit integer.
    Long = 5,
    /// 64-bit float.
    Double = 6,
    /// Comma-separated strings.
    List = 7,
    /// The name of a Java class.
    Class = 8,
    /// A string that is never shown.
    Password = 9,
}

impl ConfigType {
    /// The name Kafka uses in messages: `INT`, `LIST`, ...
    pub const fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// A typed value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `true` or `false`.
    Boolean(bool),
    /// A string, also for the name of a class.
    String(String),
    /// 32-bit integer.
    Int(i32),
    /// 16-bit integer.
    Short(i16),
    /// 64-bit integer.
    Long(i64),
    /// 64-bit float.
    Double(f64),
    /// Strings.
    List(Vec<String>),
    /// A string that is never shown.
    Password(Password),
}

impl Value {
    /// Parses `text` as a value of type `kind`; the error is Kafka's message.
    pub(super) fn parse_type(kind: ConfigType, text: &str) -> Result<Self, String> {
        let trimmed = text.trim();
        let not_a_number = || format!("Not a number of type {}", kind.name());
        Ok(match kind {
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("true") => Self::Boolean(true),
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("false") => Self::Boolean(false),
            ConfigType::Boolean => return Err("Expected value to be either true or false".into()),
            ConfigType::Int => Self::Int(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Short => Self::Short(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Long => Self::Long(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Double => Self::Double(double::parse(trimmed).ok_or_else(not_a_number)?),
            ConfigType::List if trimmed.is_empty() => Self::List(Vec::new()),
            ConfigType::List => Self::List(
                trimmed
                    .split(',')
                    .map(|item| item.trim().to_owned())
                    .collect(),
            ),
            ConfigType::String | ConfigType::Class => Self::String(trimmed.to_owned()),
            ConfigType::Password => Self::Password(Password(trimmed.to_owned())),
        })
    }

    /// The value if it is an integer.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Int(number) => Some(i64::from(*number)),
            Self::Short(number) => Some(i64::from(*number)),
            Self::Long(number) => Some(*number),
            _ => None,
        }
    }
}

/// The value as in DescribeConfigs: lists are comma-separated, passwords are hidden.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(value) => value.fmt(f),
            Self::String(value) => value.fmt(f),
            Self::Int(value) => value.fmt(f),
            Self::Short(value) => value.fmt(f),
            Self::Long(value) => value.fmt(f),
            Self::Double(value) => f.write_str(&double::format(*value)),
            Self::List(items) => f.write_str(&items.join(",")),
            Self::Password(_) => f.write_str(HIDDEN),
        }
    }
}

/// Shown in place of a secret.
pub(super) const HIDDEN: &str = "[hidden]";

/// A secret, which `Debug` and `Display` do not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    /// Hide `secret`.
    pub fn new(secret: String) -> Self {
        Self(secret)
    }

    /// The secret itself.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// A field type of a settings struct.
pub(crate) trait Field: Sized {
    /// The type in the configuration table.
    const KIND: ConfigType;

    /// Converts a value; `None` if it has another type, or is missing but required.
    fn from_value(value: Option<&Value>) -> Option<Self>;
}

macro_rules! field {
    ($($type:ty, $kind:ident, $pattern:pat => $value:expr;)*) => {
        $(impl Field for $type {
            const KIND: ConfigType = ConfigType::$kind;

            fn from_value(value: Option<&Value>) -> Option<Self> {
                match value? {
                    $pattern => Some($value),
                    _ => None,
                }
            }
        })*
    };
}

field! {
    bool, Boolean, Value::Boolean(value) => *value;
    i16, Short, Value::Short(value) => *value;
    i32, Int, Value::Int(value) => *value;
    i64, Long, Value::Long(value) => *value;
    f64, Double, Value::Double(value) => *value;
    String, String, Value::String(value) => value.clone();
    Vec<String>, List, Value::List(value) => value.clone();
    Password, Password, Value::Password(value) => value.clone();
}

impl<T: Field> Field for Option<T> {
    const KIND: ConfigType = T::KIND;

    fn from_value(value: Option<&Value>) -> Option<Self> {
        match value {
            None => Some(None),
            Some(_) => T::from_value(value).map(Some),
        }
    }
}

/// The default value of a field. A test parses all defaults of the table.
pub(super) fn from_default<T: Field>(default: Option<&'static str>) -> T {
    let value = default.map(|text| {
        Value::parse_type(T::KIND, text).expect("invariant: the table's defaults parse")
    });
    T::from_value(value.as_ref())
        .expect("invariant: the table's defaults have the type of their field")
}

/// Whether the config `name` is set to true.
pub(super) fn is_true(configs: &BTreeMap<String, String>, name: &str) -> bool {
    let value = configs
        .get(name)
        .map(|text| Value::parse_type(ConfigType::Boolean, text));
    value == Some(Ok(Value::Boolean(true)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_parsed_by_type() {
        let table = [
            (ConfigType::Boolean, " TRUE ", Some("true")),
            (ConfigType::Boolean, "yes", None),
            (ConfigType::Int, " 7 ", Some("7")),
            (ConfigType::Int, "2147483648", None),
            (ConfigType::Int, "1.0", None),
            (ConfigType::Short, "32768", None),
            (
                ConfigType::Long,
                "9223372036854775807",
                Some("9223372036854775807"),
            ),
            (ConfigType::Double, "0.5", Some("0.5")),
            (ConfigType::Double, "1", Some("1.0")),
            (ConfigType::Double, " 0.5d ", Some("0.5")),
            (ConfigType::Double, "half", None),
            (
                ConfigType::Double,
                "1.7976931348623157E308",
                Some("1.7976931348623157E308"),
            ),
            (ConfigType::List, "a , b,c", Some("a,b,c")),
            (ConfigType::List, "", Some("")),
            (ConfigType::Password, "s3cret", Some("[hidden]")),
        ];
        for (kind, text, shown) in table {
            let value = Value::parse_type(kind, text);
            assert_eq!(
                value.ok().map(|value| value.to_string()).as_deref(),
                shown,
                "{kind:?} {text:?}"
            );
        }
    }

    #[test]
    fn passwords_are_never_printed() {
        let value = Value::parse_type(ConfigType::Password, "s3cret").unwrap();
        assert!(!format!("{value} {value:?}").contains("s3cret"));
    }
}
