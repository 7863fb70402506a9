//! The names that CAs permit and exclude below themselves (RFC 5280, section 4.2.1.10).

use x509_parser::extensions::GeneralName as Parsed;
use x509_parser::prelude::FromDer;

use super::super::distinguished_name::Name;
use super::budget::Budget;
use super::general_name::{GeneralName, Relation};
use super::refusal::Reason;
use crate::tls::der::{SEQUENCE, elements};

/// The constraints of one CA, or of several.
#[derive(Clone, Debug, Default)]
pub(super) struct NameConstraints {
    permitted: Vec<GeneralName>,
    excluded: Vec<GeneralName>,
    /// Whether one of them has a minimum or a maximum, which RFC 5280 forbids.
    pub(super) has_distance: bool,
}

impl NameConstraints {
    /// Read the value of the extension; `None` if it is damaged.
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        const PERMITTED: u8 = 0xa0;
        const EXCLUDED: u8 = 0xa1;
        const MINIMUM_OF_ZERO: &[u8] = &[0x80, 1, 0];
        let mut constraints = Self::default();
        for list in elements(SEQUENCE, der)? {
            let tag = *list.first()?;
            let names = match tag {
                PERMITTED if constraints.permitted.is_empty() => &mut constraints.permitted,
                EXCLUDED if constraints.excluded.is_empty() => &mut constraints.excluded,
                _ => return None,
            };
            for subtree in elements(tag, list)? {
                let parts = elements(SEQUENCE, subtree)?;
                let (base, distances) = parts.split_first()?;
                names.push(GeneralName::from_constraint(
                    &Parsed::from_der(base).ok()?.1,
                )?);
                constraints.has_distance |= distances.iter().any(|it| *it != MINIMUM_OF_ZERO);
            }
        }
        Some(constraints)
    }

    /// The first of `names` that is forbidden. Permitted names only restrict those of their own kind.
    pub(super) fn forbidden<'a>(
        &self,
        names: &'a [GeneralName],
        budget: &mut Budget,
    ) -> Result<Option<&'a GeneralName>, Reason> {
        for name in names {
            let is_forbidden = is_covered(name, &self.excluded, budget)?
                || (!is_covered(name, &self.permitted, budget)?
                    && self.permitted.iter().any(|it| it.is_of_kind(name)));
            if is_forbidden {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Add the constraints of the next CA as Java does.
    pub(super) fn merge(&mut self, next: &Self, budget: &mut Budget) -> Result<(), Reason> {
        self.has_distance |= next.has_distance;
        let both_exclude = !self.excluded.is_empty() && !next.excluded.is_empty();
        self.excluded.extend_from_slice(&next.excluded);
        if both_exclude {
            self.excluded = widest(&self.excluded, budget)?;
        }
        if self.permitted.is_empty() {
            self.permitted.clone_from(&next.permitted);
        } else if !next.permitted.is_empty() {
            self.narrow(&widest(&next.permitted, budget)?, budget)?;
        }
        for name in std::mem::take(&mut self.permitted) {
            if !is_covered(&name, &self.excluded, budget)? {
                self.permitted.push(name);
            }
        }
        Ok(())
    }

    /// Keep of the permitted names what `next` permits, too. Each is replaced by the first of `next` within it only, and
    /// of a new kind only the first is taken.
    fn narrow(&mut self, next: &[GeneralName], budget: &mut Budget) -> Result<(), Reason> {
        let mut overlaps = Vec::new();
        for name in widest(&self.permitted, budget)? {
            let overlap = first_overlap(&name, next, budget)?;
            overlaps.push((name, overlap));
        }
        let (mut kept, mut narrowed) = (Vec::<GeneralName>::new(), Vec::new());
        for (index, (name, overlap)) in overlaps.iter().enumerate() {
            match overlap {
                Some((Relation::Contains, inner)) => narrowed.push((*inner).clone()),
                None if next.iter().any(|it| it.is_of_kind(name)) => {
                    let later = overlaps[index..].iter().filter(|(_, it)| it.is_some());
                    let mut others = kept.iter().chain(later.map(|(other, _)| other));
                    match (others.any(|other| other.is_of_kind(name)), name) {
                        (true, _) => {}
                        (false, GeneralName::Directory(_)) => {
                            self.excluded.push(GeneralName::Directory(Name::default()));
                        }
                        (false, _) => {
                            return Err(Reason::UnusableConstraints(
                                "Java cannot combine what two CAs permit",
                            ));
                        }
                    }
                }
                _ => kept.push(name.clone()),
            }
        }
        kept.append(&mut narrowed);
        self.permitted = widest(&kept, budget)?;
        for name in next {
            if !self.permitted.is_empty() && !self.permitted.iter().any(|it| it.is_of_kind(name)) {
                self.permitted.push(name.clone());
            }
        }
        Ok(())
    }
}

/// Whether `name` is one of `constraints` or within one.
fn is_covered(
    name: &GeneralName,
    constraints: &[GeneralName],
    budget: &mut Budget,
) -> Result<bool, Reason> {
    for constraint in constraints {
        budget.comparison()?;
        if let Some(Relation::Same | Relation::Contains) = constraint.relation(name)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The first of `others` that has names in common with `name`, and how `name` stands to it.
fn first_overlap<'a>(
    name: &GeneralName,
    others: &'a [GeneralName],
    budget: &mut Budget,
) -> Result<Option<(Relation, &'a GeneralName)>, Reason> {
    for other in others {
        budget.comparison()?;
        if let Some(relation) = name.relation(other)?.filter(|it| *it != Relation::Apart) {
            return Ok(Some((relation, other)));
        }
    }
    Ok(None)
}

/// `names` without those that are within another. Of equal ones the last stays.
fn widest(names: &[GeneralName], budget: &mut Budget) -> Result<Vec<GeneralName>, Reason> {
    let mut stays = vec![true; names.len()];
    for first in 0..names.len() {
        for second in first + 1..names.len() {
            budget.comparison()?;
            if stays[first] && stays[second] {
                match names[first].relation(&names[second])? {
                    Some(Relation::Same | Relation::Within) => stays[first] = false,
                    Some(Relation::Contains) => stays[second] = false,
                    Some(Relation::Apart) | None => {}
                }
            }
        }
    }
    let staying = names.iter().zip(stays).filter(|(_, stays)| *stays);
    Ok(staying.map(|(name, _)| name.clone()).collect())
}
