//! A rule: which fault to apply to which requests, and how often.

use ottla_protocol::ResponseError;
use serde_json::{Value, json};

use super::candidate::{Candidate, On, Stage};
use super::named::Named;

const FIELDS: [&str; 8] = [
    "do", "on", "topic", "group", "client", "error", "skip", "times",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Refuse,
    LoseResponse,
    Hold,
    Evict,
    Fence,
}

impl Named for Action {
    const NAMES: &'static [(Self, &'static str)] = &[
        (Self::Refuse, "refuse"),
        (Self::LoseResponse, "lose-response"),
        (Self::Hold, "hold"),
        (Self::Evict, "evict"),
        (Self::Fence, "fence"),
    ];
}

/// Only errors that say nothing about the broker's state. After a made-up UNKNOWN_MEMBER_ID, for example, a client
/// would join again and wait for its former self.
impl Named for ResponseError {
    const NAMES: &'static [(Self, &'static str)] = &[
        (Self::InvalidRecord, "INVALID_RECORD"),
        (Self::MessageTooLarge, "MESSAGE_TOO_LARGE"),
        (Self::TopicAuthorizationFailed, "TOPIC_AUTHORIZATION_FAILED"),
        (Self::GroupAuthorizationFailed, "GROUP_AUTHORIZATION_FAILED"),
        (
            Self::TransactionalIdAuthorizationFailed,
            "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
        ),
        (Self::NotEnoughReplicas, "NOT_ENOUGH_REPLICAS"),
        (Self::NotLeaderOrFollower, "NOT_LEADER_OR_FOLLOWER"),
        (Self::KafkaStorageError, "KAFKA_STORAGE_ERROR"),
        (Self::CoordinatorNotAvailable, "COORDINATOR_NOT_AVAILABLE"),
        (Self::NotCoordinator, "NOT_COORDINATOR"),
    ];
}

impl On {
    /// The errors with which it can be refused. The first is the default, and clients do not retry it.
    fn errors(self) -> &'static [ResponseError] {
        use ResponseError as E;
        match self {
            Self::Produce => &[
                E::InvalidRecord,
                E::MessageTooLarge,
                E::TopicAuthorizationFailed,
                E::NotEnoughReplicas,
                E::NotLeaderOrFollower,
                E::KafkaStorageError,
            ],
            Self::Fetch => &[
                E::TopicAuthorizationFailed,
                E::NotLeaderOrFollower,
                E::KafkaStorageError,
            ],
            Self::Commit => &[
                E::GroupAuthorizationFailed,
                E::CoordinatorNotAvailable,
                E::NotCoordinator,
            ],
            Self::EndTransaction => &[
                E::TransactionalIdAuthorizationFailed,
                E::CoordinatorNotAvailable,
                E::NotCoordinator,
            ],
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub(super) action: Action,
    pub(super) on: On,
    topic: Option<String>,
    group: Option<String>,
    client: Option<String>,
    /// Set for [`Action::Refuse`].
    pub(super) error: Option<ResponseError>,
    /// How many matching requests pass first.
    pub(super) skip: u64,
    pub(super) times: u64,
}

impl Rule {
    /// Read a rule as a user has written it. A field that is null counts as absent.
    pub fn parse(json: &Value) -> Result<Self, String> {
        let fields = FIELDS.join(", ");
        let object = json
            .as_object()
            .ok_or_else(|| format!("a rule is a JSON object with these fields: {fields}"))?;
        if let Some(unknown) = object.keys().find(|it| !FIELDS.contains(&it.as_str())) {
            return Err(format!(
                "a rule has no field '{unknown}'. Allowed: {fields}"
            ));
        }
        let text = |field: &str| match &json[field] {
            Value::Null => Ok(None),
            Value::String(text) => Ok(Some(text.clone())),
            other => Err(format!("'{field}' must be a string, not {other}")),
        };
        let number = |field: &str, least: u64| match &json[field] {
            Value::Null => Ok(least),
            given => (given.as_u64().filter(|it| *it >= least)).ok_or_else(|| {
                format!("'{field}' must be a whole number of at least {least}, not {given}")
            }),
        };
        let action = Action::choose(
            "the fault",
            &text("do")?.unwrap_or_default(),
            &Action::all(),
        )?;
        let group = text("group")?;
        let (what, kinds) = match (action, &group) {
            (Action::Fence, Some(_)) => {
                return Err("fence takes no group. Allowed: topic, client".to_owned());
            }
            (Action::Fence, None) => ("for fence, 'on'", vec![On::EndTransaction]),
            (Action::Evict, _) => ("for evict, 'on'", vec![On::Commit]),
            (_, Some(_)) => ("only commits name their group, so 'on'", vec![On::Commit]),
            (_, None) => ("'on'", On::all()),
        };
        let on = text("on")?.map_or(Ok(kinds[0]), |it| On::choose(what, &it, &kinds))?;
        let error = match (action, text("error")?) {
            (Action::Refuse, None) => Some(on.errors()[0]),
            (Action::Refuse, Some(name)) => {
                let what = format!("for {}, the error", on.name());
                Some(ResponseError::choose(&what, &name, on.errors())?)
            }
            (_, Some(_)) => return Err("only refuse takes an error".to_owned()),
            (_, None) => None,
        };
        Ok(Self {
            action,
            on,
            topic: text("topic")?,
            group,
            client: text("client")?,
            error,
            skip: number("skip", 0)?,
            times: number("times", 1)?,
        })
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "do": self.action.name(),
            "on": self.on.name(),
            "topic": self.topic,
            "group": self.group,
            "client": self.client,
            "error": self.error.map(Named::name),
            "skip": self.skip,
            "times": self.times,
        })
    }

    /// The rule in a few words, such as `evict on commit, group billing`.
    pub(super) fn summary(&self) -> String {
        let selectors = [
            ("topic", &self.topic),
            ("group", &self.group),
            ("client", &self.client),
        ];
        let given =
            selectors.map(|(field, value)| value.as_ref().map(|it| format!(", {field} {it}")));
        let given: String = given.into_iter().flatten().collect();
        format!("{} on {}{given}", self.action.name(), self.on.name())
    }

    pub(super) fn matches(&self, request: &Candidate) -> bool {
        let is_possible = match self.action {
            Action::Refuse => request.stage == Stage::Request,
            Action::Evict | Action::Fence => request.stage == Stage::Request && request.has_owner,
            Action::LoseResponse | Action::Hold => request.stage == Stage::Response,
        };
        let has_topic = |topic: &String| request.places.iter().any(|it| it.topic == *topic);
        is_possible
            && self.on == request.on
            && self.topic.as_ref().is_none_or(has_topic)
            && (self.group.is_none() || self.group == request.group)
            && self.client.as_ref().is_none_or(|it| *it == request.client)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_wrong_rule_gets_the_allowed_values() {
        for (rule, expected) in [
            (json!([]), "do, on, topic"),
            (json!({}), "refuse, lose-response, hold, evict, fence"),
            (
                json!({"do": "hold", "topics": "a"}),
                "no field 'topics'. Allowed: do, on",
            ),
            (
                json!({"do": "hold", "on": "join"}),
                "produce, fetch, commit, end-transaction",
            ),
            (
                json!({"do": "hold", "on": "fetch", "group": "g"}),
                "Allowed: commit",
            ),
            (json!({"do": "evict", "on": "produce"}), "Allowed: commit"),
            (
                json!({"do": "fence", "group": "g"}),
                "Allowed: topic, client",
            ),
            (
                json!({"do": "refuse", "error": "NOT_COORDINATOR"}),
                "Allowed: INVALID_RECORD",
            ),
            (
                json!({"do": "hold", "error": "INVALID_RECORD"}),
                "only refuse",
            ),
            (json!({"do": "hold", "times": 0}), "at least 1"),
            (json!({"do": "hold", "topic": 7}), "must be a string"),
        ] {
            let message = Rule::parse(&rule).unwrap_err();
            assert!(message.contains(expected), "{rule}: {message}");
        }
    }

    #[test]
    fn each_allowed_error_has_a_name() {
        for error in On::all().into_iter().flat_map(On::errors) {
            assert_eq!(
                ResponseError::by_name(&error.name().to_lowercase()),
                Some(*error)
            );
        }
    }

    proptest! {
        #[test]
        fn a_rule_that_is_accepted_reads_back_the_same(
            action in "refuse|Lose_Response|hold|evict|fence",
            fields in prop::collection::vec(
                (prop::sample::select(&FIELDS[1..]), "produce|fetch|commit|NOT_COORDINATOR|-?[0-9]{1,21}|null|\\PC{0,5}"),
                0..4,
            ),
        ) {
            let mut json = json!({ "do": action });
            for (field, text) in fields {
                json[field] = serde_json::from_str(&text).unwrap_or(Value::String(text));
            }
            if let Ok(rule) = Rule::parse(&json) {
                prop_assert_eq!(Rule::parse(&rule.to_json()), Ok(rule));
            }
        }
    }
}
