//! Deletes versions and subjects. A soft deletion only hides a version, whose id can still be read. A permanent one needs
//! a soft one first, and never frees the id: records may still have it.

use super::call::{Action, Answer, Call, subject_not_found, version_not_found, version_number};
use crate::error::{Code, Error};
use crate::json::{Json, object};
use crate::record::{Key, PLACEHOLDER, Record, Setting, schema_value};
use crate::state::{IndexKey, Version};
use crate::subject::Subject;

impl<'a> Call<'a> {
    /// The subject with all its versions. An alias is not followed, so that nobody deletes its target by mistake.
    fn deletable(&self, name: &str) -> Result<(Subject, Vec<&'a Version>), Error> {
        let subject = Subject::in_context(&self.context, name);
        self.require(Action::Delete(&subject))?;
        let versions: Vec<_> = self.state.versions(&subject).collect();
        versions
            .first()
            .ok_or_else(|| subject_not_found(&subject))?;
        self.check_writable(&subject)?;
        Ok((subject, versions))
    }

    pub(super) fn delete_subject(&self, name: &str) -> Result<Answer, Error> {
        let (subject, mut versions) = self.deletable(name)?;
        let mut records = match (self.flag("permanent"), versions.iter().all(|it| it.is_deleted)) {
            (true, true) => self.erase(&versions),
            (true, false) => return Err(Code::SubjectNotSoftDeleted.because(format!("Delete the subject '{subject}' without permanent=true first"))),
            (false, true) => return Err(Code::SubjectSoftDeleted.because(format!("The subject '{subject}' is already soft-deleted. permanent=true deletes it for good"))),
            (false, false) => {
                // Compaction keeps only the last of these records, so each covers the earlier ones.
                let last = versions.last().map(|it| it.number);
                versions.retain(|it| !it.is_deleted);
                vec![Key::DeleteSubject(subject.clone()).with(object([("version", last.into())]))]
            }
        };
        versions
            .iter()
            .try_for_each(|it| self.check_unused(it, Some(&subject)))?;
        for kind in [Setting::Config, Setting::Mode]
            .into_iter()
            .filter(|it| self.state.setting(*it, &subject).is_some())
            .filter(|_| (self.host.allows)(Action::Configure(&subject)))
        {
            records.extend(self.state.tombstones(&Key::Setting(kind, subject.clone())));
        }
        Ok(Answer::after(
            records,
            versions.iter().map(|it| it.number).collect(),
        ))
    }

    pub(super) fn delete_version(&self, name: &str, version: &str) -> Result<Answer, Error> {
        let (number, is_permanent) = (version_number(version)?, self.flag("permanent"));
        let (subject, versions) = self.deletable(name)?;
        let is_meant = |it: &&Version| {
            number.map_or(is_permanent || !it.is_deleted, |number| it.number == number)
        };
        let found = versions
            .into_iter()
            .rfind(is_meant)
            .ok_or_else(|| version_not_found(version))?;
        let what = format!("Version {} of the subject '{subject}'", found.number);
        let records = match (is_permanent, found.is_deleted) {
            (true, true) => self.erase(&[found]),
            (true, false) => {
                return Err(Code::VersionNotSoftDeleted.because(format!(
                    "{what} must be deleted without permanent=true first"
                )));
            }
            (false, true) => {
                return Err(Code::VersionSoftDeleted.because(format!(
                    "{what} is already soft-deleted. permanent=true deletes it for good"
                )));
            }
            (false, false) => vec![found.key().with(schema_value(
                found.id,
                &found.definition,
                found.others.clone(),
                true,
            ))],
        };
        self.check_unused(found, None)?;
        Ok(Answer::after(records, found.number.into()))
    }

    /// `versions` are of one subject, in their order.
    fn erase(&self, versions: &[&Version]) -> Vec<Record> {
        let is_erased = |it: &Version| {
            it.subject == versions[0].subject
                && versions
                    .binary_search_by_key(&it.number, |it| it.number)
                    .is_ok()
        };
        let last_holders = versions.iter().filter(|it| {
            it.subject.name() != PLACEHOLDER
                && self
                    .state
                    .with_id(it.subject.context(), it.id)
                    .all(is_erased)
        });
        let traces = last_holders.map(|it| {
            let hash = it.definition.hash().to_string();
            Key::DeletedId(it.subject.context().to_owned(), it.id)
                .with(object([("hash", hash.into())]))
        });
        let tombstones = versions
            .iter()
            .flat_map(|it| self.state.tombstones(&it.key()));
        traces
            .chain([self.state.noop()])
            .chain(tombstones)
            .collect()
    }

    /// The ids that an import can give only to the schemas that had them.
    pub(super) fn deleted_ids(&self) -> Result<Json, Error> {
        self.require(Action::Administer)?;
        let entries = self
            .page(self.state.deleted_ids())?
            .map(|(context, id, hash)| {
                object([
                    ("context", context.into()),
                    ("id", id.into()),
                    ("hash", hash.to_string().into()),
                ])
            });
        Ok(entries.collect())
    }

    /// Refuse if a version outside the subject `leaving` needs this one. A soft-deleted one needs it to stay readable.
    fn check_unused(&self, version: &Version, leaving: Option<&Subject>) -> Result<(), Error> {
        let (subject, number) = (&version.subject, version.number);
        let mut referrers = self.state.with(IndexKey::RefersTo(subject.clone(), number));
        let Some(referrer) = referrers
            .find(|it| Some(&it.subject) != leaving && (version.is_deleted || !it.is_deleted))
        else {
            return Ok(());
        };
        let (id, state) = (
            referrer.id,
            if referrer.is_deleted {
                "soft-deleted "
            } else {
                ""
            },
        );
        Err(Code::StillReferenced.because(format!("The {state}schema with the id {id} refers to version {number} of the subject '{subject}'")))
    }
}
