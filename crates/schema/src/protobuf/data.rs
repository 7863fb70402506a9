//! The payloads of Protobuf records, which begin with the indexes of their message, and whether a reader reads one.

use std::collections::HashSet;

use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value};

use super::compatibility::{is_required, reads_field};
use super::names::unmarked;
use super::options::each;
use super::{Protobuf, decode, encode};
use crate::comparison::{Fault, Verdict, require};
use crate::json::Json;
use crate::limits::MAX_MESSAGE_BYTES;
use crate::schema::RecordName;
use crate::wire::{read_long, write_long};

impl Protobuf {
    pub(crate) fn decode(&self, payload: &[u8]) -> Result<String, Fault> {
        let (of_type, bytes) = self.message(payload)?;
        decode::message(&of_type, bytes)
    }

    pub(crate) fn encode(&self, json: &Json, name: Option<&str>) -> Result<Vec<u8>, Fault> {
        let own = || {
            let all = self.linked.parent_pool().all_messages();
            all.filter(|it| it.parent_file() == self.linked)
        };
        // A full name can also be the end of the name of a nested message.
        let exact = own().find(|it| name.is_none_or(|name| it.full_name() == name));
        let of_type = exact.or_else(|| {
            let end = format!(".{}", name?);
            own().find(|it| it.full_name().ends_with(&end))
        });
        let of_type = of_type
            .ok_or_else(|| format!("the schema has no message {}", name.unwrap_or("at all")))?;
        let bytes = encode::message(&of_type, json)?;
        reads_value(&of_type, &parse(of_type.clone(), &bytes)?)?;
        // A path has the number of a descriptor's field before each index.
        let mut indexes: Vec<_> = of_type.path().iter().skip(1).step_by(2).copied().collect();
        if indexes == [0] {
            indexes.clear();
        }
        let mut out = Vec::new();
        write_long(indexes.len() as i64, &mut out);
        indexes
            .into_iter()
            .for_each(|it| write_long(it.into(), &mut out));
        out.extend(bytes);
        Ok(out)
    }

    /// Check that this file reads one payload of `writer`.
    pub(crate) fn read(&self, writer: &Self, payload: &[u8]) -> Verdict {
        let (written, bytes) = writer.message(payload)?;
        let wanted = self.counterpart(&written)?;
        reads_value(&wanted, &parse(written, bytes)?)?;
        parse(wanted, bytes).map(drop)
    }

    /// The type of the message in a payload, and its bytes. Only some serializers count the hidden messages of maps in
    /// the indexes.
    fn message<'a>(&self, payload: &'a [u8]) -> Result<(MessageDescriptor, &'a [u8]), Fault> {
        require!(
            payload.len() <= MAX_MESSAGE_BYTES,
            "the message has more than {} MiB",
            MAX_MESSAGE_BYTES >> 20
        );
        let [counted, uncounted] = [true, false].map(|counts_maps| {
            let mut rest = payload;
            self.indexed(&mut rest, counts_maps).map(|it| (it, rest))
        });
        let parses =
            |(of_type, bytes): &(MessageDescriptor, &[u8])| parse(of_type.clone(), bytes).is_ok();
        match (counted, uncounted) {
            (Ok(one), Ok(other)) if one.0 != other.0 && !parses(&one) && parses(&other) => {
                Ok(other)
            }
            (counted, uncounted) => counted.or_else(|fault| uncounted.or(Err(fault))),
        }
    }

    /// Each message with the ways to write its indexes.
    pub(crate) fn message_names(&self) -> Vec<RecordName> {
        let first = self.linked.messages().next();
        let mut names = Vec::from_iter(first.map(|it| (vec![0], it.full_name().to_owned())));
        for counts_maps in [true, false] {
            let mut left = Vec::from_iter(
                self.linked
                    .messages()
                    .zip(0..)
                    .map(|(it, index)| (it, vec![index])),
            );
            while let Some((message, indexes)) = left.pop() {
                let children = message
                    .child_messages()
                    .filter(|it| counts_maps || !it.is_map_entry());
                let children = children.zip(0..).filter(|(it, _)| !it.is_map_entry());
                left.extend(children.map(|(it, index)| (it, [&indexes[..], &[index]].concat())));
                let mut start = Vec::new();
                write_long(indexes.len() as i64, &mut start);
                indexes.iter().for_each(|it| write_long(*it, &mut start));
                names.push((start, message.full_name().to_owned()));
            }
        }
        names
    }

    /// Read the indexes, and return the message that they name.
    fn indexed(&self, payload: &mut &[u8], counts_maps: bool) -> Result<MessageDescriptor, Fault> {
        const MISSING: &str = "the schema has no message with the indexes of this record";
        let count = read_long(payload)?;
        let mut next = || usize::try_from(read_long(payload)?).map_err(|_| MISSING);
        let first = if count == 0 { 0 } else { next()? };
        let mut message = self.linked.messages().nth(first).ok_or(MISSING)?;
        for _ in 1..count {
            let child = message
                .child_messages()
                .filter(|it| counts_maps || !it.is_map_entry())
                .nth(next()?);
            message = child.filter(|it| !it.is_map_entry()).ok_or(MISSING)?;
        }
        Ok(message)
    }
}

fn parse(of_type: MessageDescriptor, bytes: &[u8]) -> Result<DynamicMessage, Fault> {
    DynamicMessage::decode(of_type, bytes).map_err(|error| error.to_string().into())
}

/// The items of a list or a map, or the one value of another field.
fn values_in(value: &Value) -> impl Iterator<Item = &Value> {
    let of_map = value.as_map().into_iter().flat_map(|map| map.values());
    each(value).iter().chain(of_map)
}

fn messages_in(value: &Value) -> impl Iterator<Item = &DynamicMessage> {
    values_in(value).filter_map(Value::as_message)
}

/// A reader cuts a number to the size of its own type, without an error.
fn check_range(wanted: &Kind, value: &Value) -> Verdict {
    let number: i128 = match *value {
        Value::I32(it) | Value::EnumNumber(it) => it.into(),
        Value::I64(it) => it.into(),
        Value::U32(it) => it.into(),
        Value::U64(it) => it.into(),
        _ => return Ok(()),
    };
    let fits = match wanted {
        Kind::Bool => matches!(number, 0 | 1),
        Kind::Uint32 | Kind::Fixed32 => u32::try_from(number).is_ok(),
        Kind::Uint64 | Kind::Fixed64 => u64::try_from(number).is_ok(),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => i64::try_from(number).is_ok(),
        _ => i32::try_from(number).is_ok(),
    };
    require!(fits, "{number} does not fit into {wanted:?}");
    Ok(())
}

/// Compares only the fields that are set in `message`.
fn reads_value(wanted: &MessageDescriptor, message: &DynamicMessage) -> Verdict {
    for field in wanted.fields().filter(is_required) {
        require!(
            message.has_field_by_number(field.number()),
            "the required field {} is missing",
            unmarked(field.name())
        );
    }
    let mut oneofs = HashSet::new();
    for (field, value) in message.fields() {
        let Some(own) = wanted.get_field(field.number()) else {
            continue;
        };
        if let Some(oneof) = own.containing_oneof() {
            require!(
                oneofs.insert(oneof.name().to_owned()),
                "two fields of the oneof {} are set",
                oneof.name()
            );
        }
        let compare = || {
            reads_field(&own, &field)?;
            require!(
                own.is_list() || each(value).len() < 2,
                "the field is no longer repeated, so its values would become one"
            );
            let mut kind = own.kind();
            if let (Some(entry), Some(written)) =
                (own.kind().as_message(), field.kind().as_message())
                && own.is_map()
            {
                entry
                    .fields()
                    .zip(written.fields())
                    .try_for_each(|(own, other)| reads_field(&own, &other))?;
                kind = entry.map_entry_value_field().kind();
            }
            values_in(value).try_for_each(|it| check_range(&kind, it))?;
            kind.as_message().map_or(Ok(()), |inner| {
                messages_in(value).try_for_each(|it| reads_value(inner, it))
            })
        };
        compare().map_err(|fault| fault.within(unmarked(field.name())))?;
    }
    Ok(())
}
