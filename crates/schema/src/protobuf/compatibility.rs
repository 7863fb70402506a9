//! Whether a reader's `.proto` file reads all data of a writer's, by the rules of Confluent's registry.

use std::collections::HashSet;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::Protobuf;
use super::names::{is_synthetic, unmarked};
use crate::comparison::{Verdict, Work, require};

impl Protobuf {
    /// Compares the messages of the writer's file, and the imported ones that both sides use.
    pub(crate) fn reads(&self, writer: &Self, work: &mut Work) -> Verdict {
        let (own, other) = (self.linked.package_name(), writer.linked.package_name());
        require!(
            own == other,
            "the package is \"{own}\" instead of \"{other}\""
        );
        let mut waiting = Vec::new();
        let messages = writer.linked.parent_pool().all_messages();
        for written in messages.filter(|it| it.parent_file() == writer.linked && !it.is_map_entry())
        {
            waiting.push((self.counterpart(&written)?, written));
        }
        let mut seen = HashSet::new();
        while let Some((wanted, written)) = waiting.pop() {
            if !seen.insert([&wanted, &written].map(|it| it.full_name().to_owned())) {
                continue;
            }
            work.spend(wanted.fields().len() + written.fields().len())?;
            reads_message(&wanted, &written).map_err(|fault| fault.within(written.full_name()))?;
            waiting.extend(written.fields().filter_map(|field| {
                let inner = wanted.get_field(field.number())?.kind();
                Some((
                    inner.as_message()?.clone(),
                    field.kind().as_message()?.clone(),
                ))
            }));
        }
        Ok(())
    }

    /// The message with the same name as a writer's.
    pub(super) fn counterpart(
        &self,
        written: &MessageDescriptor,
    ) -> Result<MessageDescriptor, String> {
        let (pool, name) = (self.linked.parent_pool(), written.full_name());
        pool.get_message_by_name(name)
            .ok_or_else(|| format!("the message {name} is missing"))
    }
}

fn reads_message(wanted: &MessageDescriptor, written: &MessageDescriptor) -> Verdict {
    for (one, other) in [(wanted, written), (written, wanted)] {
        for field in one.fields().filter(is_required) {
            require!(
                other
                    .get_field(field.number())
                    .as_ref()
                    .is_some_and(is_required),
                "the field {} is required in only one of the schemas",
                unmarked(field.name())
            );
        }
    }
    let oneofs: HashSet<_> = wanted.oneofs().map(|it| it.name().to_owned()).collect();
    for field in written.fields() {
        let own = wanted.get_field(field.number());
        if let Some(own) = &own {
            reads_field(own, &field).map_err(|fault| fault.within(unmarked(field.name())))?;
        }
        if let Some(oneof) = oneof_of(&field).filter(|it| oneofs.contains(it.name())) {
            let stays = own
                .as_ref()
                .and_then(oneof_of)
                .is_some_and(|it| it.name() == oneof.name());
            require!(
                stays,
                "the field {} is missing from the oneof {}",
                unmarked(field.name()),
                oneof.name()
            );
        }
    }
    for oneof in wanted.oneofs() {
        let members: Vec<_> = oneof
            .fields()
            .filter_map(|it| written.get_field(it.number()))
            .collect();
        for pair in members.windows(2) {
            let were_exclusive =
                oneof_of(&pair[0]).is_some() && oneof_of(&pair[0]) == oneof_of(&pair[1]);
            require!(
                were_exclusive,
                "the oneof {} joins {} and {}, which can both be set in the data",
                oneof.name(),
                unmarked(pair[0].name()),
                unmarked(pair[1].name())
            );
        }
    }
    Ok(())
}

/// Compares two fields with the same number, apart from what their messages contain.
pub(super) fn reads_field(wanted: &FieldDescriptor, written: &FieldDescriptor) -> Verdict {
    let is_same = match (wanted.kind(), written.kind()) {
        // The name of a map's hidden message follows from the name of the field, which may change.
        (Kind::Message(own), Kind::Message(other)) => {
            wanted.is_group() == written.is_group()
                && (own.full_name() == other.full_name() || (wanted.is_map() && written.is_map()))
        }
        (own, other) => encoding(own) == encoding(other),
    };
    require!(
        is_same,
        "{:?} cannot be read as {:?}",
        written.kind(),
        wanted.kind()
    );
    let is_number = !matches!(
        written.kind(),
        Kind::String | Kind::Bytes | Kind::Message(_)
    );
    require!(
        !is_number || wanted.is_list() == written.is_list(),
        "the field is repeated in only one of the schemas"
    );
    Ok(())
}

/// One type for all that are encoded in the same way.
fn encoding(kind: Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other,
    }
}

pub(super) fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

/// The oneof that the file declares, and not the synthetic one of an `optional` field, which some clients write out.
fn oneof_of(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field
        .containing_oneof()
        .filter(|_| !field.field_descriptor_proto().proto3_optional())
        .filter(|it| it.fields().len() > 1 || !is_synthetic(it.name(), field.name()))
}
