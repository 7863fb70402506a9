//! Applies the name constraints of all CAs of a path.
//!
//! Java merges the constraints of a path into one set, which is not quite what they say together. It can forbid a name
//! that all CAs permit, and it can forget a constraint, so that a CA can free itself from those of its issuer. A name
//! must therefore pass twice: that set, and the constraints of each CA.

use super::budget::Budget;
use super::general_name::GeneralName;
use super::hostname::is_pattern;
use super::name_constraints::NameConstraints;
use super::refusal::{Reason, printable};
use super::x509::X509;

/// The constraints of the CAs of a path so far.
#[derive(Debug, Default)]
pub(super) struct Constraints<'a> {
    each: Vec<&'a NameConstraints>,
    merged: NameConstraints,
}

impl<'a> Constraints<'a> {
    /// Add those of the next certificate.
    pub(super) fn add(&mut self, certificate: &'a X509, budget: &mut Budget) -> Result<(), Reason> {
        let Some(next) = &certificate.extensions.name_constraints else {
            return Ok(());
        };
        match self.each.is_empty() {
            true => self.merged = next.clone(),
            false => self.merged.merge(next, budget)?,
        }
        self.each.push(next);
        Ok(())
    }

    /// Check the names of `certificate`. `names_host` says that it is about to be compared with a host.
    pub(super) fn check(
        &self,
        certificate: &X509,
        names_host: bool,
        budget: &mut Budget,
    ) -> Result<(), Reason> {
        if self.each.is_empty() {
            return Ok(());
        }
        if self.merged.has_distance {
            return Err(Reason::UnusableConstraints(
                "they have a minimum or maximum",
            ));
        }
        let text = |name: &GeneralName| printable(&name.to_string());
        let mut names = names(certificate);
        if let Some(name) = self.merged.forbidden(&names, budget)? {
            return Err(Reason::NameNotPermitted(text(name)));
        }
        // Java does not take a CN with a wildcard for a DNS name here, but does when it looks for the host.
        let has_dns = names.iter().any(|name| matches!(name, GeneralName::Dns(_)));
        let pattern = (certificate.common_name.as_ref())
            .filter(|name| names_host && !has_dns && name.contains('*') && is_pattern(name));
        names.extend(pattern.map(|pattern| GeneralName::Dns(pattern.to_ascii_lowercase())));
        for constraints in &self.each {
            match constraints.forbidden(&names, budget) {
                Ok(None) => {}
                Ok(Some(name)) => return Err(Reason::NameEscapesConstraints(text(name))),
                Err(Reason::UnusableConstraints(why)) => {
                    return Err(Reason::NameEscapesConstraints(why.to_owned()));
                }
                Err(reason) => return Err(reason),
            }
        }
        Ok(())
    }
}

/// The names that constraints apply to. Parts of the subject stand in for alternative names that are missing.
fn names(certificate: &X509) -> Vec<GeneralName> {
    let mut names = Vec::new();
    if !certificate.subject.is_empty() {
        names.push(GeneralName::Directory(certificate.subject.clone()));
    }
    match &certificate.extensions.alternative_names {
        Some(alternatives) => names.extend_from_slice(alternatives),
        None => names.extend(
            certificate
                .emails
                .iter()
                .filter_map(|it| GeneralName::email(it)),
        ),
    }
    let common = (certificate.common_name.as_deref()).and_then(GeneralName::from_common_name);
    let common = common.filter(|common| !names.iter().any(|name| name.is_of_kind(common)));
    names.extend(common);
    names
}
