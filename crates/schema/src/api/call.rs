//! What all routes share: parameters, permissions, and the lookup of subjects and versions.

use crate::error::{Code, Error};
use crate::json::Json;
use crate::record::Record;
use crate::state::{State, Version};
use crate::subject::Subject;

/// What a client needs a permission for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action<'a> {
    /// To read the schemas, the config and the mode of a subject.
    Read(&'a Subject),
    /// To add a version to a subject.
    Register(&'a Subject),
    /// To delete a subject or one of its versions.
    Delete(&'a Subject),
    /// To change the config or the mode of a subject.
    Configure(&'a Subject),
    /// To change what concerns other subjects too.
    Administer,
}

/// What the registry needs to know of the broker and the client.
pub struct Host<'a> {
    /// Whether the client may do something.
    pub allows: &'a dyn Fn(Action<'_>) -> bool,
    /// Says which permission the client lacks, when the request is refused for that.
    pub denial: &'a dyn Fn(Action<'_>) -> String,
    /// Whether the time for the request is up.
    pub is_late: &'a dyn Fn() -> bool,
    /// The id of the Kafka cluster.
    pub cluster_id: &'a str,
    /// No new schema gets a lower id.
    pub first_id: i32,
    /// The limit on [`State::footprint`].
    pub max_bytes: usize,
}

/// The answer to a request that succeeds.
#[derive(Debug)]
pub struct Answer {
    /// The body of the response.
    pub body: String,
    /// What has to be written first.
    pub records: Vec<Record>,
    /// The id that these records give out.
    pub new_id: Option<i32>,
    /// The id of a lookup is not in the subject that it names, so a later state may answer with another schema.
    pub is_provisional: bool,
}

impl Answer {
    pub(super) fn text(body: String) -> Self {
        Self {
            body,
            records: Vec::new(),
            new_id: None,
            is_provisional: false,
        }
    }

    pub(super) fn after(records: Vec<Record>, body: Json) -> Self {
        Self {
            records,
            ..body.into()
        }
    }
}

impl From<Json> for Answer {
    fn from(body: Json) -> Self {
        Self::text(body.to_string())
    }
}

pub(super) struct Call<'a> {
    pub(super) state: &'a State,
    pub(super) host: &'a Host<'a>,
    /// That of the path.
    pub(super) context: String,
    pub(super) parameters: Vec<(String, String)>,
    pub(super) body: &'a [u8],
}

impl<'a> Call<'a> {
    pub(super) fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.parameters
            .iter()
            .filter(move |it| it.0 == name)
            .map(|it| it.1.as_str())
    }

    pub(super) fn parameter(&self, name: &'static str) -> Option<&str> {
        self.values(name).find(|it| !it.is_empty())
    }

    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.parameter(name)
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// The part of a list that `offset` and `limit` ask for. A negative limit is none.
    pub(super) fn page<T>(
        &self,
        items: impl IntoIterator<Item = T>,
    ) -> Result<impl Iterator<Item = T>, Error> {
        let [offset, limit] = ["offset", "limit"].map(|name| {
            let number = self.parameter(name).unwrap_or("-1").parse::<i64>();
            number
                .map(usize::try_from)
                .map_err(|_| Code::BadRequest.because(format!("{name} must be a number")))
        });
        Ok(items
            .into_iter()
            .skip(offset?.unwrap_or(0))
            .take(limit?.unwrap_or(usize::MAX)))
    }

    pub(super) fn json(&self) -> Result<Json, Error> {
        match Json::parse(self.body) {
            Ok(json @ Json::Object(_)) => Ok(json),
            Ok(_) => Err(Code::InvalidRequest.because("The body must be a JSON object")),
            Err(error) => {
                Err(Code::BadRequest.because(format!("The body is no JSON in UTF-8: {error}")))
            }
        }
    }

    pub(super) fn may_read(&self, subject: &Subject) -> bool {
        (self.host.allows)(Action::Read(subject))
    }

    pub(super) fn require(&self, action: Action<'_>) -> Result<(), Error> {
        match (self.host.allows)(action) {
            true => Ok(()),
            false => Err(Code::Forbidden.because((self.host.denial)(action))),
        }
    }

    pub(super) fn check_time(&self) -> Result<(), Error> {
        match (self.host.is_late)() {
            true => Err(Code::Timeout.because("It takes too long to go through all versions")),
            false => Ok(()),
        }
    }

    /// Whether `used` can grow by `more` within `limit`. The last tenth is for operators.
    pub(super) fn has_room(&self, used: usize, more: usize, limit: usize) -> bool {
        used + more
            <= limit
                - if (self.host.allows)(Action::Administer) {
                    0
                } else {
                    limit / 10
                }
    }

    pub(super) fn check_memory(&self, more: usize) -> Result<(), Error> {
        match self.has_room(self.state.footprint(), more, self.host.max_bytes) {
            true => Ok(()),
            false => Err(Code::TooLarge.because(
                "The registry is full. Delete subjects permanently, or raise ottla.schema.registry.max.bytes",
            )),
        }
    }

    /// The subject or context after the first part of a path, without following an alias.
    pub(super) fn scope(&self, path: &[&str]) -> Subject {
        Subject::in_context(&self.context, path.get(1).unwrap_or(&""))
    }

    /// The subject that a name means.
    pub(super) fn subject(&self, name: &str) -> Subject {
        self.state
            .without_alias(Subject::in_context(&self.context, name))
    }

    /// Whether a version is among those that `deleted` and `deletedOnly` ask for.
    pub(super) fn shows(&self, version: &Version) -> bool {
        match self.flag("deletedOnly") {
            true => version.is_deleted,
            false => !version.is_deleted || self.flag("deleted"),
        }
    }

    /// The versions of a subject that the request asks for, if there are any and the client may read them.
    pub(super) fn shown(&self, subject: &Subject) -> Result<Vec<&'a Version>, Error> {
        self.require(Action::Read(subject))?;
        let versions: Vec<_> = self
            .state
            .versions(subject)
            .filter(|it| self.shows(it))
            .collect();
        Some(versions)
            .filter(|it| !it.is_empty())
            .ok_or_else(|| subject_not_found(subject))
    }

    /// What `find` finds in the subject of this name, or else in the first other context. Fails as the subject itself does.
    pub(super) fn in_any_context(
        &self,
        name: &str,
        find: &dyn Fn(&Subject) -> Result<&'a Version, Error>,
    ) -> Result<&'a Version, Error> {
        let subject = self.subject(name);
        find(&subject).or_else(|error| {
            for namesake in self.state.namesakes(&subject).skip(1) {
                self.check_time()?;
                if let Ok(found) = find(&namesake) {
                    return Ok(found);
                }
            }
            Err(error)
        })
    }

    pub(super) fn readable(&self, subject: &str, version: &str) -> Result<&'a Version, Error> {
        self.in_any_context(subject, &|subject| self.readable_in(subject, version))
    }

    pub(super) fn readable_in(
        &self,
        subject: &Subject,
        version: &str,
    ) -> Result<&'a Version, Error> {
        let number = version_number(version)?;
        let mut versions = self.shown(subject)?.into_iter();
        versions
            .rfind(|it| number.is_none_or(|number| it.number == number))
            .ok_or_else(|| version_not_found(version))
    }
}

/// `None` for the latest.
pub(super) fn version_number(text: &str) -> Result<Option<i32>, Error> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.because(format!(
            "The specified version '{text}' is not a valid version id. Use a number from 1 on, or latest"
        ))),
    }
}

pub(super) fn subject_not_found(subject: &Subject) -> Error {
    Code::SubjectNotFound.because(format!("Subject '{subject}' not found."))
}

pub(super) fn version_not_found(version: &str) -> Error {
    Code::VersionNotFound.because(format!("Version {version} not found."))
}
