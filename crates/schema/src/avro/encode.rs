//! JSON to Avro's binary encoding. It takes what `decode.rs` writes, with or without the wrappers of unions.

use super::{Avro, Kind, Record, Type, TypeId};
use crate::comparison::{Fault, Verdict, Work, require};
use crate::json::Json;
use crate::limits::{MAX_DEPTH, MAX_STEPS};
use crate::number::{NOT_FINITE, float};
use crate::wire::write_long;

/// Room for a small record, which would otherwise grow its buffer several times.
const USUAL_BYTES: usize = 256;

struct Encoder<'a> {
    schema: &'a Avro,
    out: Vec<u8>,
    /// Unions within unions can take many attempts, and defaults can contain further defaults.
    work: Work,
    /// Whether the value is the default of a field, and not the user's.
    is_default: bool,
}

impl Avro {
    pub(crate) fn encode(&self, value: &Json) -> Result<Vec<u8>, Fault> {
        let root = &self.types[self.root];
        if matches!(root.kind, Kind::Bytes) {
            return root.given_bytes(value).ok_or_else(|| misfit(root, value));
        }
        let mut encoder = Encoder {
            schema: self,
            out: Vec::with_capacity(USUAL_BYTES),
            work: Work::default(),
            is_default: false,
        };
        let verdict = encoder.value(self.root, value, 0);
        require!(
            !encoder.work.is_exhausted(),
            "the value takes more than {MAX_STEPS} steps to encode"
        );
        verdict.map(|()| encoder.out)
    }
}

impl Encoder<'_> {
    fn value(&mut self, id: TypeId, value: &Json, depth: usize) -> Verdict {
        require!(
            depth < MAX_DEPTH,
            "the value is nested more than {MAX_DEPTH} levels deep"
        );
        self.work.spend(1)?;
        let of_type = &self.schema.types[id];
        match (&of_type.kind, value) {
            (Kind::Union(branches), _) => self.branch(branches, value, depth),
            (Kind::Record(record), Json::Object(_)) => self.record(record, value, depth),
            (Kind::Array(inner), Json::Array(items)) => {
                self.block(*inner, items.iter().map(|it| (None, it)).collect(), depth)
            }
            (Kind::Map(inner), Json::Object(members)) => self.block(
                *inner,
                members
                    .iter()
                    .map(|(key, it)| (Some(key.as_str()), it))
                    .collect(),
                depth,
            ),
            (Kind::Float | Kind::Double, Json::Number(text)) => self.fraction(of_type, text),
            (Kind::Float | Kind::Double, Json::Text(word))
                if NOT_FINITE.contains(&word.as_str()) =>
            {
                self.fraction(of_type, word)
            }
            _ => self
                .scalar(of_type, value)
                .ok_or_else(|| misfit(of_type, value)),
        }
    }

    /// A default is rounded, as it is by every reader.
    fn fraction(&mut self, of_type: &Type, text: &str) -> Verdict {
        match of_type.kind {
            Kind::Float => {
                let rounded = text.parse().ok().filter(|_| self.is_default);
                self.out.extend(
                    rounded
                        .map_or_else(|| float::<f32>(text), Ok)?
                        .to_le_bytes(),
                );
            }
            _ => {
                let rounded = text.parse().ok().filter(|_| self.is_default);
                self.out.extend(
                    rounded
                        .map_or_else(|| float::<f64>(text), Ok)?
                        .to_le_bytes(),
                );
            }
        }
        Ok(())
    }

    fn bytes(&self, of_type: &Type, value: &Json) -> Option<Vec<u8>> {
        match value {
            Json::Text(text) if self.is_default => of_type.default_bytes(text),
            _ => of_type.given_bytes(value),
        }
    }

    fn scalar(&mut self, of_type: &Type, value: &Json) -> Option<()> {
        match (&of_type.kind, value) {
            _ if !of_type.is_in_range(value) => return None,
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(value)) => self.out.push((*value).into()),
            (Kind::Int, _) => write_long(value.number::<i32>()?.into(), &mut self.out),
            (Kind::Long, _) => write_long(value.number()?, &mut self.out),
            (Kind::String, Json::Text(text)) => self.with_len(text.as_bytes()),
            (Kind::Bytes, _) => self.with_len(&self.bytes(of_type, value)?),
            (Kind::Fixed(_), _) => self.out.extend(self.bytes(of_type, value)?),
            (Kind::Enum(values), Json::Text(symbol)) => self.count(*values.positions.get(symbol)?),
            _ => return None,
        }
        Some(())
    }

    /// Write the branch that the value names, or the first one that it fits. Floats and bytes come last, because their
    /// readers would get 0.10000000149 for 0.1, or no text for a text.
    fn branch(&mut self, branches: &[TypeId], value: &Json, depth: usize) -> Verdict {
        let types = &self.schema.types;
        let mut attempts: Vec<_> = (0..branches.len()).map(|index| (index, value)).collect();
        if !self.is_default {
            attempts.sort_by_key(|(index, _)| match &types[branches[*index]] {
                it if it.is_decimal() => 1,
                Type {
                    kind: Kind::Double, ..
                } => 2,
                Type {
                    kind: Kind::Float | Kind::Bytes | Kind::Fixed(_),
                    ..
                } => 3,
                _ => 0,
            });
        }
        if let [(name, inner)] = value.members()
            && let Some(index) = branches.iter().position(|it| types[*it].name == *name)
        {
            let turn = if self.schema.is_optional(branches) {
                attempts.len()
            } else {
                0
            };
            attempts.insert(turn, (index, inner));
        }
        let (start, mut fault) = (self.out.len(), None);
        for (index, value) in attempts {
            // Most unions begin with null, whose fault would be built only to be dropped.
            if matches!(types[branches[index]].kind, Kind::Null) && !value.is_null() {
                self.work.spend(1)?;
                continue;
            }
            self.count(index);
            match self.value(branches[index], value, depth) {
                Ok(()) => return Ok(()),
                Err(other) => fault = fault.or(Some(other)),
            }
            self.out.truncate(start);
        }
        Err(fault.unwrap_or_else(|| "the value fits no branch of the union".into()))
    }

    fn record(&mut self, record: &Record, value: &Json, depth: usize) -> Verdict {
        let mut given = Vec::with_capacity(value.members().len());
        for (index, (name, member)) in value.members().iter().enumerate() {
            // Members usually come in the order of the fields, which saves the lookup.
            let position = match record.fields.get(index) {
                Some(field) if field.name == *name => Some(index),
                _ => record.positions.get(name).copied(),
            };
            let position = position.ok_or_else(|| format!("the schema has no field {name}"))?;
            given.push((position, member));
        }
        given.sort_unstable_by_key(|(position, _)| *position);
        let mut given = given.into_iter().peekable();
        record
            .fields
            .iter()
            .enumerate()
            .try_for_each(|(position, field)| {
                let name = field.name.as_str();
                let member = given.next_if(|(at, _)| *at == position).map(|(_, it)| it);
                let value = member.or(field.default.as_ref());
                let value = value
                    .ok_or_else(|| format!("the field {name} is missing, and has no default"))?;
                let was_default = self.is_default;
                self.is_default |= member.is_none();
                let verdict = self.value(field.of_type, value, depth + 1);
                self.is_default = was_default;
                verdict.map_err(|fault| fault.within(name))
            })
    }

    fn block(
        &mut self,
        inner: TypeId,
        entries: Vec<(Option<&str>, &Json)>,
        depth: usize,
    ) -> Verdict {
        if !entries.is_empty() {
            self.count(entries.len());
        }
        for (index, (key, value)) in entries.into_iter().enumerate() {
            if let Some(key) = key {
                self.with_len(key.as_bytes());
            }
            self.value(inner, value, depth + 1)
                .map_err(|fault| fault.within(key.unwrap_or(&index.to_string())))?;
        }
        self.count(0);
        Ok(())
    }

    fn with_len(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend(bytes);
    }

    fn count(&mut self, count: usize) {
        write_long(count as i64, &mut self.out);
    }
}

fn misfit(of_type: &Type, value: &Json) -> Fault {
    let found = value.description();
    if let Some((precision, scale)) = of_type.decimal() {
        return format!("expected a decimal of up to {precision} digits, {scale} of them after the point, as a number without quotes; found {found}").into();
    }
    let logical = of_type.logical().map(|it| format!(" ({it})"));
    format!(
        "expected {}{}, found {found}",
        of_type.description(),
        logical.unwrap_or_default()
    )
    .into()
}
