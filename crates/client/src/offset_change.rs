//! The data of the events that record a reset or a deletion of offsets. Brokers write it, and
//! `ottla group reset-offsets --undo` reads it. No I/O.
//!
//! One request is one *change*. It has an event for each topic, or several if the topic is wide:
//!
//! ```json
//! {"change":"…","topics":1,"topicId":"…","partitions":2,"by":"tool","offsets":[
//!   {"partition":0,"before":700,"after":800},
//!   {"partition":1,"before":5,"after":null,"finished":[[7,9]]}]}
//! ```
//!
//! `topics` counts the topics of the change, and `partitions` its partitions in this topic, so that a reader notices
//! missing events. Null stands for no offset, and `before` is absent if it is unknown. `finished` has the later records
//! that a share group had finished.

use ottla_protocol::declared::group_position::{GroupPosition, OffsetRange};
use serde_json::{Value, json};

/// The partitions and the finished ranges that fill an event, together.
const PER_EVENT: usize = 1000;

/// The offset of a partition before and after a change.
#[derive(Clone, Debug, PartialEq)]
pub struct MovedOffset {
    pub partition: i32,
    /// `None` if it is unknown.
    pub before: Option<GroupPosition>,
    /// Negative if it has none now.
    pub after: i64,
}

/// Who has made a change. A consumer that assigns its own partitions sends the same request as a tool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Author {
    #[default]
    Tool,
    /// It has committed what it has read.
    Consumer,
    /// It may be either.
    Unknown,
}

impl Author {
    const ALL: [Self; 3] = [Self::Tool, Self::Consumer, Self::Unknown];

    fn name(self) -> &'static str {
        match self {
            Self::Tool => "tool",
            Self::Consumer => "consumer",
            Self::Unknown => "unknown",
        }
    }
}

/// What one event has of a change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChangePart {
    /// The id of the change.
    pub change: String,
    /// The number of topics in the change.
    pub topics: usize,
    pub topic_id: String,
    /// The number of partitions that the change has in this topic.
    pub partitions: usize,
    pub author: Author,
    pub offsets: Vec<MovedOffset>,
}

impl MovedOffset {
    /// Whether the group is known to be where it was.
    pub fn is_unchanged(&self) -> bool {
        (self.before.as_ref())
            .is_some_and(|it| it.finished.is_empty() && it.offset.max(-1) == self.after.max(-1))
    }

    fn to_json(&self) -> Value {
        let offset = |offset: i64| json!((offset >= 0).then_some(offset));
        let mut object = json!({"partition": self.partition, "after": offset(self.after)});
        if let Some(before) = &self.before {
            object["before"] = offset(before.offset);
            if !before.finished.is_empty() {
                let ranges = before.finished.iter();
                object["finished"] = ranges.map(|it| json!([it.first, it.last])).collect();
            }
        }
        object
    }

    fn from_json(object: &Value) -> Option<Self> {
        let ranges = object["finished"].as_array().into_iter().flatten();
        let finished = ranges.map(|range| {
            Some(OffsetRange {
                first: range[0].as_i64()?,
                last: range[1].as_i64()?,
            })
        });
        let finished = finished.collect::<Option<_>>()?;
        Some(Self {
            partition: object["partition"].as_i64()?.try_into().ok()?,
            before: object.get("before").map(|offset| GroupPosition {
                offset: offset.as_i64().unwrap_or(-1),
                finished,
            }),
            after: object["after"].as_i64().unwrap_or(-1),
        })
    }
}

impl ChangePart {
    /// Divides all offsets of a topic into parts that each fit into an event.
    pub fn split(mut self) -> Vec<Self> {
        let offsets = std::mem::take(&mut self.offsets);
        let mut parts: Vec<Self> = Vec::new();
        let mut size = 0;
        for moved in offsets {
            let more = 1 + moved.before.as_ref().map_or(0, |it| it.finished.len());
            match parts.last_mut().filter(|_| size + more <= PER_EVENT) {
                Some(part) => part.offsets.push(moved),
                None => {
                    size = 0;
                    parts.push(Self {
                        offsets: vec![moved],
                        ..self.clone()
                    });
                }
            }
            size += more;
        }
        parts
    }

    pub fn to_json(&self) -> Value {
        json!({
            "change": self.change,
            "topics": self.topics,
            "topicId": self.topic_id,
            "partitions": self.partitions,
            "by": self.author.name(),
            "offsets": Vec::from_iter(self.offsets.iter().map(MovedOffset::to_json)),
        })
    }

    /// Reads the data of an event.
    pub fn parse(data: &[u8]) -> Option<Self> {
        let data: Value = serde_json::from_slice(data).ok()?;
        let count = |name: &str| data[name].as_u64()?.try_into().ok();
        let offsets = data["offsets"].as_array()?.iter();
        Some(Self {
            change: data["change"].as_str()?.to_owned(),
            topics: count("topics")?,
            topic_id: data["topicId"].as_str()?.to_owned(),
            partitions: count("partitions")?,
            author: (Author::ALL.into_iter().find(|it| data["by"] == it.name()))
                .unwrap_or(Author::Unknown),
            offsets: offsets.map(MovedOffset::from_json).collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_offset_of_a_wide_topic_is_read_as_it_was_written() {
        let moved = |partition: i32| MovedOffset {
            partition,
            before: (partition % 7 > 0).then(|| GroupPosition {
                offset: i64::from(partition % 5) - 1,
                finished: vec![OffsetRange { first: 8, last: 9 }; (partition % 3) as usize],
            }),
            after: [-1, 0, i64::MAX][(partition % 3) as usize],
        };
        let offsets = Vec::from_iter((0..5000).map(moved));
        let whole = ChangePart {
            partitions: offsets.len(),
            offsets: offsets.clone(),
            ..ChangePart::default()
        };
        let mut read = Vec::new();
        for part in whole.split() {
            let data = part.to_json().to_string();
            assert!(data.len() < 64 << 10, "{}", data.len());
            let parsed = ChangePart::parse(data.as_bytes()).unwrap();
            assert_eq!((&parsed, parsed.partitions), (&part, 5000));
            read.extend(parsed.offsets);
        }
        assert_eq!(read, offsets);
    }
}
