//! Reads the metrics in a push: OpenTelemetry's `MetricsData` in protobuf encoding, as far as clients use it. Only
//! numbers are read; histograms and unknown fields are skipped.
//!
//! `prost` is not used, because it would decode a whole push at once; this reader streams, and limits attributes.

/// A number with the metric and the attributes it belongs to.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct DataPoint {
    /// Name of the metric.
    pub metric: String,
    /// Attributes by name.
    pub attributes: Vec<(String, String)>,
    /// The value.
    pub value: f64,
    /// The value is the change since the previous push.
    pub is_delta: bool,
}

/// The data is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// `AggregationTemporality.AGGREGATION_TEMPORALITY_DELTA`.
const DELTA: u64 = 1;
/// Maximum number of attributes of a number. One more is read of those that have more, so that they can be dropped.
pub(crate) const MAX_ATTRIBUTES: usize = 32;
/// Maximum length of an attribute in a metric series, bytes.
const MAX_TEXT_LEN: usize = 256;

/// Calls `visit` with each number in `data`.
///
/// # Errors
/// The data is malformed. Numbers before the fault have been visited.
pub(super) fn read(data: &[u8], mut visit: impl FnMut(DataPoint)) -> Result<(), Malformed> {
    for_each_message(data, 1, |resource_metrics| {
        for_each_message(resource_metrics, 2, |scope_metrics| {
            for_each_message(scope_metrics, 2, |metric| read_metric(metric, &mut visit))
        })
    })
}

fn read_metric(metric: &[u8], visit: &mut impl FnMut(DataPoint)) -> Result<(), Malformed> {
    let mut name = String::new();
    for_each_field(metric, |number, value| {
        match (number, value) {
            (1, Value::Bytes(bytes)) => name = text(bytes)?,
            // Gauge and Sum: their first field has the data points, the second of a sum the temporality.
            (5 | 7, Value::Bytes(data)) => {
                let mut is_delta = false;
                for_each_field(data, |number, value| {
                    if let (2, Value::Number(temporality)) = (number, value) {
                        is_delta = temporality == DELTA;
                    }
                    Ok(())
                })?;
                for_each_message(data, 1, |point| {
                    let (attributes, value) = read_point(point)?;
                    visit(DataPoint {
                        metric: name.clone(),
                        attributes,
                        value,
                        is_delta,
                    });
                    Ok(())
                })?;
            }
            _ => {}
        }
        Ok(())
    })
}

fn read_point(point: &[u8]) -> Result<(Vec<(String, String)>, f64), Malformed> {
    let (mut attributes, mut number) = (Vec::new(), 0.0);
    for_each_field(point, |field, value| {
        match (field, value) {
            (4, Value::Number(bits)) => number = f64::from_bits(bits),
            (6, Value::Number(bits)) => number = bits.cast_signed() as f64,
            (7, Value::Bytes(attribute)) if attributes.len() <= MAX_ATTRIBUTES => {
                attributes.push(read_attribute(attribute)?);
            }
            _ => {}
        }
        Ok(())
    })?;
    Ok((attributes, number))
}

fn read_attribute(attribute: &[u8]) -> Result<(String, String), Malformed> {
    let (mut key, mut content) = (String::new(), String::new());
    for_each_field(attribute, |field, value| {
        match (field, value) {
            (1, Value::Bytes(bytes)) => key = text(bytes)?,
            (2, Value::Bytes(any)) => for_each_field(any, |kind, value| {
                content = match (kind, value) {
                    (1, Value::Bytes(bytes)) => text(bytes)?,
                    (2, Value::Number(value)) => (value != 0).to_string(),
                    (3, Value::Number(value)) => value.cast_signed().to_string(),
                    (4, Value::Number(bits)) => f64::from_bits(bits).to_string(),
                    _ => return Ok(()),
                };
                Ok(())
            })?,
            _ => {}
        }
        Ok(())
    })?;
    Ok((key, content))
}

/// The value of a field.
enum Value<'a> {
    /// A varint or fixed number, as its bits.
    Number(u64),
    /// A string or message.
    Bytes(&'a [u8]),
}

fn for_each_message<'a>(
    message: &'a [u8],
    field: u64,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    for_each_field(message, |number, value| match value {
        Value::Bytes(bytes) if number == field => visit(bytes),
        _ => Ok(()),
    })
}

fn for_each_field<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(u64, Value<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    while !message.is_empty() {
        let tag = varint(&mut message)?;
        let value = match tag & 7 {
            0 => Value::Number(varint(&mut message)?),
            1 => Value::Number(u64::from_le_bytes(array(&mut message)?)),
            2 => {
                let len = usize::try_from(varint(&mut message)?).map_err(|_| Malformed)?;
                let (bytes, rest) = message.split_at_checked(len).ok_or(Malformed)?;
                message = rest;
                Value::Bytes(bytes)
            }
            5 => Value::Number(u32::from_le_bytes(array(&mut message)?).into()),
            _ => return Err(Malformed),
        };
        visit(tag >> 3, value)?;
    }
    Ok(())
}

fn varint(input: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let [byte] = array(input)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed)
}

fn array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Malformed> {
    let (taken, rest) = input.split_first_chunk().ok_or(Malformed)?;
    *input = rest;
    Ok(*taken)
}

fn text(bytes: &[u8]) -> Result<String, Malformed> {
    let text = std::str::from_utf8(bytes).map_err(|_| Malformed)?;
    Ok(text.chars().take(MAX_TEXT_LEN).collect())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn message(field: u8, content: &[u8]) -> Vec<u8> {
        let mut out = vec![field << 3 | 2];
        let mut len = content.len();
        while len > 127 {
            out.push(len as u8 | 0x80);
            len >>= 7;
        }
        out.push(len as u8);
        out.extend_from_slice(content);
        out
    }

    /// A push with one number.
    pub(in crate::client_metrics) fn push(
        metric: &str,
        (key, attribute): (&str, &str),
        value: f64,
        temporality: u8,
    ) -> Vec<u8> {
        let any = message(1, attribute.as_bytes());
        let attribute = [message(1, key.as_bytes()), message(2, &any)].concat();
        let number = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
        let point = [message(7, &attribute), number].concat();
        let sum = [message(1, &point), vec![2 << 3, temporality]].concat();
        let metric = [message(1, metric.as_bytes()), message(7, &sum)].concat();
        let scope = message(2, &metric);
        message(1, &message(2, &scope))
    }

    fn points(data: &[u8]) -> Result<Vec<DataPoint>, Malformed> {
        let mut points = Vec::new();
        read(data, |point| points.push(point)).map(|()| points)
    }

    #[test]
    fn numbers_are_read_with_their_attributes() {
        let data = push("a.b", ("node_id", "7"), 1.5, 1);
        let expected = DataPoint {
            metric: "a.b".to_owned(),
            attributes: vec![("node_id".to_owned(), "7".to_owned())],
            value: 1.5,
            is_delta: true,
        };
        assert_eq!(points(&data), Ok(vec![expected]));
        assert_eq!(points(&[]), Ok(vec![]));
    }

    #[test]
    fn few_attributes_are_read() {
        let attribute = message(7, &message(1, b"a"));
        let point = message(1, &attribute.repeat(10_000));
        let metric = message(2, &message(7, &point));
        let data = message(1, &message(2, &metric));
        let points = points(&data).unwrap();
        assert_eq!(points[0].attributes.len(), MAX_ATTRIBUTES + 1);
    }

    #[test]
    fn malformed_data_is_rejected() {
        let data = push("a.b", ("node_id", "7"), 1.5, 1);
        for len in 1..data.len() {
            assert_eq!(points(&data[..len]), Err(Malformed), "{len}");
        }
        assert_eq!(points(&[0xff; 20]), Err(Malformed));
        assert_eq!(
            points(&[1 << 3 | 3]),
            Err(Malformed),
            "groups do not exist any more"
        );
    }
}
