//! Avro's binary encoding to JSON.
//!
//! This is Avro's own JSON encoding, with two changes for people: an optional value is not wrapped in an object with the
//! name of its type, and a decimal is a number.

use super::{Avro, Kind, Record, Type, TypeId};
use crate::comparison::{Fault, Verdict, require};
use crate::json::{Json, Quoted};
use crate::json_output::Output;
use crate::limits::MAX_DEPTH;
use crate::number::float_json;
use crate::wire::read_long;

struct Decoder<'a> {
    writer: &'a Avro,
    reader: &'a Avro,
    input: &'a [u8],
    out: Output,
}

impl Avro {
    /// The value as this schema has written it.
    pub(crate) fn decode(&self, input: &[u8]) -> Result<String, Fault> {
        self.decode_for(None, input)
    }

    /// Check that this schema reads one payload of `writer`.
    pub(crate) fn read(&self, writer: &Self, payload: &[u8]) -> Verdict {
        writer.decode_for(Some(self), payload)?;
        self.has_defaults_for(writer)
    }

    /// The type among those of `id` that reads `written`, which is no union.
    pub(super) fn reading(&self, id: TypeId, written: &Type) -> Option<&Type> {
        let choices = match &self.types[id].kind {
            Kind::Union(branches) => branches,
            _ => std::slice::from_ref(&id),
        };
        let choices = choices.iter().map(|it| &self.types[*it]);
        let matching = choices.filter(|it| it.matches(written));
        matching.min_by_key(|it| it.name != written.name)
    }

    /// Fails unless `reader` can read this value too.
    fn decode_for(&self, reader: Option<&Self>, input: &[u8]) -> Result<String, Fault> {
        let mut decoder = Decoder {
            writer: self,
            reader: reader.unwrap_or(self),
            input,
            out: Output::for_payload(input.len()),
        };
        let (root, wanted) = (&self.types[self.root], reader.map(|it| it.root));
        // Confluent's serializers write plain bytes without their length.
        if matches!(root.kind, Kind::Bytes) {
            let reading = decoder.resolve(root, wanted)?;
            decoder.bytes(root, reading, input.len())?;
        } else {
            decoder.value(self.root, wanted, 0)?;
        }
        require!(
            decoder.input.is_empty(),
            "{} bytes are left after the value",
            decoder.input.len()
        );
        Ok(decoder.out.into())
    }

    /// Whether at most one of these branches is not null.
    pub(super) fn is_optional(&self, branches: &[TypeId]) -> bool {
        let mut others = branches
            .iter()
            .filter(|it| !matches!(self.types[**it].kind, Kind::Null));
        others.nth(1).is_none()
    }
}

impl<'a> Decoder<'a> {
    /// `wanted` is the reader's type, unless the reader skips this value.
    fn value(&mut self, id: TypeId, wanted: Option<TypeId>, depth: usize) -> Verdict {
        require!(
            depth < MAX_DEPTH,
            "the value is nested more than {MAX_DEPTH} levels deep"
        );
        let written = &self.writer.types[id];
        if let Kind::Union(branches) = &written.kind {
            return self.branch(branches, wanted, depth);
        }
        let reading = self.resolve(written, wanted)?;
        let wanted = reading.map(|it| &it.kind);
        match &written.kind {
            Kind::Null | Kind::Undefined | Kind::Union(_) => self.out.push("null"),
            Kind::Boolean => self
                .array()
                .and_then(|[byte]| self.out.push(if byte == 0 { "false" } else { "true" })),
            Kind::Int | Kind::Long => {
                let number = read_long(&mut self.input)?;
                if let Some(reading) = reading {
                    reading.reads_value(written, &|| Json::Number(number.to_string()))?;
                }
                self.out.put(&number)
            }
            Kind::Float => self
                .array()
                .and_then(|it| self.out.push(&float_json(f32::from_le_bytes(it)))),
            Kind::Double => self
                .array()
                .and_then(|it| self.out.push(&float_json(f64::from_le_bytes(it)))),
            Kind::Bytes | Kind::String => self
                .count()
                .and_then(|len| self.bytes(written, reading, len)),
            Kind::Fixed(size) => self.bytes(written, reading, *size),
            Kind::Enum(values) => {
                let index = self.count()?;
                let Some(symbol) = values.symbols.get(index) else {
                    require!(wanted.is_none(), "the enum has no symbol number {index}");
                    return self.out.put(&index);
                };
                if let Some(Kind::Enum(known)) = wanted {
                    known.reads(symbol)?;
                }
                self.out.put(&Quoted(symbol))
            }
            Kind::Array(items) => self.blocks(*items, false, wanted, depth),
            Kind::Map(values) => self.blocks(*values, true, wanted, depth),
            Kind::Record(record) => self.record(record, wanted, depth),
        }
    }

    /// What the reader reads `written` as, which is no union.
    fn resolve(&self, written: &Type, wanted: Option<TypeId>) -> Result<Option<&'a Type>, Fault> {
        let (Some(wanted), types) = (wanted, &self.reader.types) else {
            return Ok(None);
        };
        let best = self.reader.reading(wanted, written);
        let best = best.ok_or_else(|| types[wanted].mismatch(written))?;
        best.keeps_meaning_of(written)?;
        Ok(Some(best))
    }

    fn branch(&mut self, branches: &[TypeId], wanted: Option<TypeId>, depth: usize) -> Verdict {
        let id = *branches
            .get(self.count()?)
            .ok_or("the union has no such branch")?;
        let branch = &self.writer.types[id];
        if matches!(branch.kind, Kind::Null) || self.writer.is_optional(branches) {
            return self.value(id, wanted, depth);
        }
        self.out.put(&format_args!("{{{}:", Quoted(&branch.name)))?;
        self.value(id, wanted, depth + 1)?;
        self.out.push("}")
    }

    fn record(&mut self, record: &Record, wanted: Option<&Kind>, depth: usize) -> Verdict {
        let mut targets = Vec::new();
        if let Some(Kind::Record(wanted)) = wanted {
            targets.resize(record.fields.len(), None);
            for field in &wanted.fields {
                if let Some(position) = field.position_in(record)? {
                    targets[position] = Some(field.of_type);
                }
            }
        }
        self.out.push("{")?;
        for (position, field) in record.fields.iter().enumerate() {
            let target = targets.get(position).copied().flatten();
            self.out.name(&field.name)?;
            self.value(field.of_type, target, depth + 1)
                .map_err(|fault| fault.within(&field.name))?;
            self.out.push(",")?;
        }
        self.out.close('}')
    }

    fn blocks(
        &mut self,
        items: TypeId,
        has_keys: bool,
        wanted: Option<&Kind>,
        depth: usize,
    ) -> Verdict {
        let wanted = match wanted {
            Some(Kind::Array(inner) | Kind::Map(inner)) => Some(*inner),
            _ => None,
        };
        self.out.push(if has_keys { "{" } else { "[" })?;
        loop {
            let count = read_long(&mut self.input)?;
            match count {
                0 => return self.out.close(if has_keys { '}' } else { ']' }),
                // The size of the block follows a negative count.
                ..0 => drop(self.count()?),
                _ => {}
            }
            for _ in 0..count.unsigned_abs() {
                if has_keys {
                    self.string()?;
                    self.out.push(":")?;
                }
                self.value(items, wanted, depth + 1)?;
                self.out.push(",")?;
            }
        }
    }

    fn string(&mut self) -> Verdict {
        let bytes = self.count().and_then(|len| self.take(len))?;
        self.out.text(bytes)
    }

    fn bytes(&mut self, of_type: &Type, reading: Option<&Type>, len: usize) -> Verdict {
        let bytes = self.take(len)?;
        if let Some(reading) = reading {
            reading.reads_bytes(of_type, bytes)?;
        }
        match of_type.decimal_digits(bytes) {
            _ if matches!(of_type.kind, Kind::String) => self.out.text(bytes),
            Some(digits) => self.out.push(&digits),
            None => self.out.put(&Quoted(
                &bytes.iter().copied().map(char::from).collect::<String>(),
            )),
        }
    }

    fn count(&mut self) -> Result<usize, Fault> {
        usize::try_from(read_long(&mut self.input)?)
            .map_err(|_| "a length or an index is negative".into())
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], Fault> {
        Ok(self
            .input
            .split_off(..len)
            .ok_or("the data end too early")?)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        self.take(N)
            .map(|bytes| std::array::from_fn(|index| bytes[index]))
    }
}
