//! JSON Schema, drafts 4 to 2020-12. Only the commands validate records, and never the broker.

mod compatibility;
mod constraints;
mod drafts;
mod example;
mod keywords;
mod links;
mod one_of;
mod opaque;
mod payload;
mod properties;
mod validator;
mod values;

use std::sync::OnceLock;

use serde::de::IgnoredAny;

use crate::comparison::{Fault, Verdict};
use crate::json::Json;
use links::Links;
pub(crate) use payload::show;
use validator::Validator;

pub(crate) struct JsonSchema {
    root: Json,
    /// The schemas that it refers to, with their names.
    imports: Vec<(String, Json)>,
    validator: OnceLock<Result<Validator, Fault>>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, imports: &[(&str, &str)]) -> Result<Self, Fault> {
        let imports = imports
            .iter()
            .map(|(name, text)| Ok(((*name).to_owned(), Json::parse(text.as_bytes())?)));
        let schema = Self {
            root: Json::parse(text.as_bytes())?,
            imports: imports.collect::<Result<_, String>>()?,
            validator: OnceLock::new(),
        };
        schema.links()?;
        Ok(schema)
    }

    fn links(&self) -> Result<Links<'_>, Fault> {
        Links::from_schema(&self.root, &self.imports)
    }

    pub(crate) fn print(&self, is_normalized: bool) -> String {
        if is_normalized {
            self.root.sorted().to_string()
        } else {
            self.root.to_string()
        }
    }

    /// Check a value that is to be written. It must be JSON that every reader takes.
    pub(crate) fn check_given(&self, json: &[u8]) -> Verdict {
        let text = str::from_utf8(json).map_err(|_| "it is not UTF-8")?;
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| error.to_string())?;
        self.validator()?.validate(&payload::approximate(json)?)
    }

    /// Check that this schema reads one payload of `writer`. A pattern that cannot be run must be the writer's too.
    pub(crate) fn read(&self, writer: &Self, payload: &[u8]) -> Verdict {
        let is_new = |pattern: &&str| !writer.unchecked_patterns().any(|it| it == *pattern);
        if let Some(pattern) = self.unchecked_patterns().find(is_new) {
            return Err(
                format!("values cannot be checked against the new pattern {pattern}").into(),
            );
        }
        self.validator()?.validate(&payload::approximate(payload)?)
    }

    pub(crate) fn unchecked_patterns(&self) -> impl Iterator<Item = &str> {
        let patterns = self.validator().into_iter().flat_map(|it| &it.unchecked);
        patterns.map(String::as_str)
    }

    fn validator(&self) -> Result<&Validator, Fault> {
        let compile = || Ok(Validator::new(&self.root, &self.links()?)?);
        let compiled = self.validator.get_or_init(compile);
        compiled.as_ref().map_err(Fault::clone)
    }
}
