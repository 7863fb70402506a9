//! Configs and modes. A subject inherits them from its context, and that from the global context.

use super::call::{Action, Answer, Call};
use crate::error::{Code, Error};
use crate::json::{Json, object};
use crate::record::{Key, Setting};
use crate::subject::Subject;

/// The member of a config with the level. A request to change it calls it `compatibility`.
pub(super) const LEVEL: &str = "compatibilityLevel";
pub(super) const DEFAULT_LEVEL: &str = "BACKWARD";
const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
];
const MODE: &str = "mode";
const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

fn one_of(choices: &[&'static str], value: &Json) -> Option<&'static str> {
    choices.iter().copied().find(|it| {
        value
            .text()
            .is_some_and(|text| it.eq_ignore_ascii_case(text))
    })
}

impl Call<'_> {
    pub(super) fn mode(&self, subject: &Subject) -> &str {
        let modes = subject
            .scopes()
            .into_iter()
            .filter_map(|it| self.state.setting(Setting::Mode, &it)?[MODE].text());
        modes
            .min_by_key(|it| *it != "READONLY_OVERRIDE")
            .unwrap_or("READWRITE")
    }

    /// A mode that this registry does not know counts as read-only.
    pub(super) fn check_writable(&self, scope: &Subject) -> Result<(), Error> {
        match self.mode(scope) {
            "READWRITE" | "IMPORT" => Ok(()),
            mode => Err(Code::NotPermitted.because(format!(
                "Nothing can be changed here, because the mode is {mode}"
            ))),
        }
    }

    fn require_to_change(&self, scope: &Subject) -> Result<(), Error> {
        self.require(if scope.name().is_empty() {
            Action::Administer
        } else {
            Action::Configure(scope)
        })
    }

    /// With what the scope inherits.
    fn effective(&self, kind: Setting, scope: &Subject) -> Json {
        if kind == Setting::Mode {
            return object([(MODE, self.mode(scope).into())]);
        }
        let mut config = object([(LEVEL, DEFAULT_LEVEL.into())]);
        let layers = scope
            .scopes()
            .into_iter()
            .rev()
            .filter_map(|it| self.state.setting(kind, &it));
        for (name, value) in layers
            .flat_map(Json::members)
            .filter(|it| it.0 != "subject" && !it.1.is_null())
        {
            config.set(name, value.clone());
        }
        config
    }

    /// Only the default and the global context have a setting that nobody has set.
    fn own(&self, kind: Setting, scope: &Subject) -> Result<Json, Error> {
        match (self.state.setting(kind, scope), kind) {
            _ if scope.as_str().is_empty() || scope.is_global() => Ok(self.effective(kind, scope)),
            (Some(own), _) => Ok(own.without(&["subject"])),
            (None, Setting::Config) => {
                Err(Code::NoConfig
                    .because(format!("The subject '{scope}' has no config of its own")))
            }
            (None, Setting::Mode) => {
                Err(Code::NoMode.because(format!("The subject '{scope}' has no mode of its own")))
            }
        }
    }

    pub(super) fn get_setting(&self, kind: Setting, scope: &Subject) -> Result<Json, Error> {
        if !scope.name().is_empty() && !(self.host.allows)(Action::Configure(scope)) {
            self.require(Action::Read(scope))?;
        }
        if self.flag("defaultToGlobal") {
            Ok(self.effective(kind, scope))
        } else {
            self.own(kind, scope)
        }
    }

    pub(super) fn delete_setting(&self, kind: Setting, scope: &Subject) -> Result<Answer, Error> {
        self.require_to_change(scope)?;
        let old = self
            .own(kind, scope)
            .map_err(|error| Code::SubjectNotFound.because(error.message))?;
        if kind == Setting::Config {
            self.check_writable(scope)?;
        }
        Ok(Answer::after(
            self.state.tombstones(&Key::Setting(kind, scope.clone())),
            old,
        ))
    }

    /// The body of a request that only asks for the level that applies anyway, from a client that may know that level.
    fn idle_change(&self, scope: &Subject) -> Option<Json> {
        let (body, config) = (self.json().ok()?, self.effective(Setting::Config, scope));
        let is_same = |(name, value): &(String, Json)| {
            matches!(name.as_str(), "compatibility" | LEVEL)
                && one_of(&LEVELS, value).is_some_and(|it| Some(it) == config[LEVEL].text())
        };
        let is_idle = !body.members().is_empty() && body.members().iter().all(is_same);
        (is_idle && self.may_read(scope)).then_some(body)
    }

    pub(super) fn put_config(&self, scope: &Subject) -> Result<Answer, Error> {
        // KafkaJS sets the level of each subject that has none. Storing it would shield the subject from later changes of
        // the registry's level, so nothing is written for a client that may not do that.
        if !scope.name().is_empty()
            && !(self.host.allows)(Action::Configure(scope))
            && let Some(body) = self.idle_change(scope)
        {
            return Ok(body.into());
        }
        self.require_to_change(scope)?;
        let (body, old) = (self.json()?, self.state.setting(Setting::Config, scope));
        let (mut config, mut is_empty) = (old.cloned().unwrap_or(object([])), true);
        // Some clients send both names, of which only the first is meant.
        let names: &[_] = if body["compatibility"].is_null() {
            &[]
        } else {
            &[LEVEL]
        };
        for (name, value) in body.without(names).members() {
            match (name.as_str(), value) {
                (_, Json::Null) | ("validateFields" | "validateRules", Json::Bool(false)) => {
                    continue;
                }
                ("compatibility" | LEVEL, _) => config.set(
                    LEVEL,
                    one_of(&LEVELS, value).ok_or_else(invalid_level)?.into(),
                ),
                ("alias", Json::Text(_)) if !scope.name().is_empty() => {
                    config.set(name, value.clone())
                }
                ("normalize", Json::Bool(_))
                | ("compatibilityGroup", Json::Text(_))
                | (
                    "defaultMetadata" | "overrideMetadata" | "defaultRuleSet" | "overrideRuleSet",
                    Json::Object(_),
                ) => config.set(name, value.clone()),
                _ => {
                    return Err(Code::InvalidRequest.because(format!(
                        "This registry cannot apply the config {name} with this value"
                    )));
                }
            }
            is_empty = false;
        }
        if is_empty {
            return Err(invalid_level());
        }
        self.check_writable(scope)?;
        self.put(Setting::Config, scope, config, body)
    }

    pub(super) fn put_mode(&self, scope: &Subject) -> Result<Answer, Error> {
        self.require_to_change(scope)?;
        let invalid =
            || Code::InvalidMode.because(format!("Invalid mode. Use one of {}", MODES.join(", ")));
        let mode = one_of(&MODES, &self.json()?[MODE]).ok_or_else(invalid)?;
        let affected = if scope.is_global() {
            &Subject::default()
        } else {
            scope
        };
        if mode == "IMPORT"
            && self.mode(scope) != mode
            && !self.flag("force")
            && self.state.within(affected).any(|it| !it.is_deleted)
        {
            return Err(Code::NotPermitted
                .because("There are schemas already. To import all the same, add force=true"));
        }
        let value = object([(MODE, mode.into())]);
        self.put(Setting::Mode, scope, value.clone(), value)
    }

    fn put(
        &self,
        kind: Setting,
        scope: &Subject,
        value: Json,
        body: Json,
    ) -> Result<Answer, Error> {
        scope.check()?;
        match self.state.setting(kind, scope) {
            Some(old) if *old == value => return Ok(body.into()),
            // A full registry must be able to leave the mode READONLY, so that subjects can be deleted.
            Some(_) if kind == Setting::Mode => {}
            _ => self.check_memory(value.footprint())?,
        }
        Ok(Answer::after(
            vec![Key::Setting(kind, scope.clone()).with(value)],
            body,
        ))
    }
}

fn invalid_level() -> Error {
    Code::InvalidLevel.because(format!(
        "Invalid compatibility level. Use one of {}",
        LEVELS.join(", ")
    ))
}
