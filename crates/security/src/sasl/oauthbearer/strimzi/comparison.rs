//! The operators of a filter, with the meanings that they have in Jayway's JSONPath.

use std::cmp::Ordering;

use serde_json::{Number, Value};

use crate::java_regex::JavaRegex;

/// A comparison with an operand that is no list where one must be. That fails the whole filter.
pub(super) struct NoList;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    AtMost,
    AtLeast,
    Less,
    Greater,
    In,
    NotIn,
    Contains,
    AnyOf,
    NoneOf,
    SubsetOf,
}

impl Comparison {
    /// How each is written. None is the beginning of a later one.
    pub(super) const ALL: [(&str, Self); 12] = [
        ("==", Self::Equal),
        ("!=", Self::NotEqual),
        ("<=", Self::AtMost),
        (">=", Self::AtLeast),
        ("<", Self::Less),
        (">", Self::Greater),
        ("in ", Self::In),
        ("nin ", Self::NotIn),
        ("contains ", Self::Contains),
        ("anyof ", Self::AnyOf),
        ("noneof ", Self::NoneOf),
        ("subsetof ", Self::SubsetOf),
    ];

    pub(super) fn holds(self, left: &Value, right: &Value) -> Result<bool, NoList> {
        let has = |list: &[Value], wanted: &Value| list.iter().any(|item| are_equal(wanted, item));
        Ok(match self {
            Self::Equal => are_equal(left, right),
            Self::NotEqual => !are_equal(left, right),
            Self::AtMost => order(left, right).is_some_and(Ordering::is_le),
            Self::AtLeast => order(left, right).is_some_and(Ordering::is_ge),
            Self::Less => order(left, right).is_some_and(Ordering::is_lt),
            Self::Greater => order(left, right).is_some_and(Ordering::is_gt),
            Self::In => items(right)?.is_some_and(|list| has(list, left)),
            Self::NotIn => !Self::In.holds(left, right)?,
            Self::Contains => match (left, right) {
                (Value::String(text), Value::String(part)) => text.contains(part),
                _ => left.is_array() && Self::In.holds(right, left)?,
            },
            Self::AnyOf | Self::NoneOf | Self::SubsetOf => {
                let Some(allowed) = items(right)? else {
                    return Ok(false);
                };
                items(left)?.is_some_and(|own| {
                    let shared = own.iter().filter(|item| has(allowed, item)).count();
                    match self {
                        Self::AnyOf => shared > 0,
                        Self::NoneOf => shared == 0,
                        _ => shared == own.len(),
                    }
                })
            }
        })
    }
}

/// The operator `=~`: whether the expression matches the whole value, or an item of it.
pub(super) fn matches(value: &Value, regex: &JavaRegex) -> Result<bool, NoList> {
    Ok(match value {
        Value::String(text) => regex.matches(text),
        Value::Number(_) | Value::Bool(_) => regex.matches(&value.to_string()),
        Value::Null | Value::Object(_) => regex.matches(""),
        Value::Array(_) => {
            let mut list = items(value)?.into_iter().flatten();
            list.any(|item| matches(item, regex).unwrap_or(false))
        }
    })
}

/// The items of a list of plain values. An object has none, and is not an error.
fn items(value: &Value) -> Result<Option<&[Value]>, NoList> {
    match value {
        Value::Array(items) if items.iter().all(|it| !it.is_array() && !it.is_object()) => {
            Ok(Some(items))
        }
        Value::Object(_) => Ok(None),
        _ => Err(NoList),
    }
}

/// A number is equal to a text with that number.
fn are_equal(left: &Value, right: &Value) -> bool {
    let is_same = |a: &Number, b: &Number| order_of_numbers(a, b) == Some(Ordering::Equal);
    match (left, right) {
        (Value::Number(a), Value::Number(b)) => is_same(a, b),
        (Value::Number(a), Value::String(b)) => b.parse().is_ok_and(|b| is_same(a, &b)),
        (Value::String(a), Value::Number(b)) => *a == b.to_string(),
        _ => left == right,
    }
}

/// Only two numbers or two texts have one.
fn order(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Number(a), Value::Number(b)) => order_of_numbers(a, b),
        (Value::String(a), Value::String(b)) => Some(a.encode_utf16().cmp(b.encode_utf16())),
        _ => None,
    }
}

fn order_of_numbers(a: &Number, b: &Number) -> Option<Ordering> {
    match a.as_i128().zip(b.as_i128()) {
        Some((a, b)) => Some(a.cmp(&b)),
        None => a.as_f64().partial_cmp(&b.as_f64()),
    }
}
