//! What a node tells about a request that could meet a fault.

use serde_json::{Value, json};

use super::named::Named;

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum On {
    Produce,
    Fetch,
    Commit,
    EndTransaction,
}

impl Named for On {
    const NAMES: &'static [(Self, &'static str)] = &[
        (Self::Produce, "produce"),
        (Self::Fetch, "fetch"),
        (Self::Commit, "commit"),
        (Self::EndTransaction, "end-transaction"),
    ];
}

/// Whether the work of a request has yet to be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Request,
    Response,
}

/// A partition, and the offset that is written, read or committed in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(super) topic: String,
    partition: i32,
    pub(super) offset: Option<i64>,
}

impl Place {
    pub(super) fn new(topic: &str, partition: i32, offset: Option<i64>) -> Self {
        Self {
            topic: topic.to_owned(),
            partition,
            offset,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(super) on: On,
    pub(super) stage: Stage,
    pub(super) client: String,
    pub(super) group: Option<String>,
    /// It comes from a member or a transactional producer, which can be evicted or fenced.
    pub(super) has_owner: bool,
    pub(super) places: Vec<Place>,
}

impl Candidate {
    /// What users see of it once it has met a fault.
    pub(super) fn as_hit(&self) -> Value {
        let place =
            |it: &Place| json!({"topic": it.topic, "partition": it.partition, "offset": it.offset});
        let partitions: Vec<_> = self.places.iter().map(place).collect();
        json!({"client": self.client, "group": self.group, "partitions": partitions})
    }

    pub(super) fn to_json(&self) -> Value {
        let mut json = self.as_hit();
        json["on"] = self.on.name().into();
        json["is_done"] = (self.stage == Stage::Response).into();
        json["has_owner"] = self.has_owner.into();
        json
    }

    pub(super) fn from_json(json: &Value) -> Option<Self> {
        let place = |it: &Value| {
            let partition = it["partition"].as_i64()?.try_into().ok()?;
            Some(Place::new(
                it["topic"].as_str()?,
                partition,
                it["offset"].as_i64(),
            ))
        };
        Some(Self {
            on: On::by_name(json["on"].as_str()?)?,
            stage: match json["is_done"].as_bool()? {
                true => Stage::Response,
                false => Stage::Request,
            },
            client: json["client"].as_str()?.to_owned(),
            group: json["group"].as_str().map(str::to_owned),
            has_owner: json["has_owner"].as_bool()?,
            places: (json["partitions"].as_array()?.iter().map(place)).collect::<Option<_>>()?,
        })
    }
}
