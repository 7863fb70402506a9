//! Maps the name of a Kerberos client to a user name by `sasl.kerberos.principal.to.local.rules` (`KerberosShortNamer`).
//!
//! `DEFAULT` takes the first part of a name in the default realm. `RULE:[n:format](expression)s/from/to/g/L` is for names
//! with n parts, and all behind the `]` is optional. The first rule that applies wins.

use ottla_config::sasl::kerberos::RULES;

use super::KerberosError;
use super::name::KerberosName;
use crate::java_regex::{Case, JavaRegex, Substitution};
use crate::sasl::error::shown;

#[derive(Debug)]
pub(super) struct ShortNamer {
    default_realm: String,
    /// `None` is `DEFAULT`.
    rules: Vec<Option<Rule>>,
}

#[derive(Debug)]
struct Rule {
    parts: usize,
    /// Texts, each with the number of what follows it: 0 for the realm, or that of a part.
    format: Vec<(String, Option<usize>)>,
    filter: Option<JavaRegex>,
    /// With the number of matches that it replaces.
    substitution: Option<(Substitution, usize)>,
    case: Case,
}

impl ShortNamer {
    pub(super) fn new(rules: &[String], default_realm: &str) -> Result<Self, String> {
        let parse = |text: &str| match text {
            "DEFAULT" => Ok(None),
            _ => (Rule::parse(text).map(Some))
                .map_err(|reason| format!("{RULES}: `{text}` {reason}")),
        };
        let rules = rules.iter().map(|text| parse(text.trim()));
        Ok(Self {
            default_realm: default_realm.to_owned(),
            rules: rules.collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn user(&self, name: &KerberosName) -> Result<String, KerberosError> {
        let refused = |reason: &str| KerberosError::NoRule {
            name: shown(&name.to_string()),
            reason: reason.to_owned(),
        };
        let is_simple = |text: &String| !text.is_empty() && !text.contains(['/', '@']);
        // With a separator inside a part, one name could pass for another.
        if !matches!(name.parts.len(), 1 | 2)
            || !name.parts.iter().chain([&name.realm]).all(is_simple)
        {
            return Err(refused(
                "they are only for names like USER@REALM and USER/HOST@REALM",
            ));
        }
        // Samba ignores these spaces when it looks up an account, but keeps them in the ticket.
        let is_padded = |part: &String| part.trim() != part || part.contains("  ");
        if name.parts.iter().any(is_padded) {
            return Err(refused(
                "with a leading, trailing or double space, a user could escape the ACLs for its name",
            ));
        }
        let user = self.rules.iter().find_map(|rule| match rule {
            Some(rule) => Some((rule.apply(name)?, rule.case)),
            None => (name.realm == self.default_realm).then(|| (name.parts[0].clone(), Case::Kept)),
        });
        match user.map(|(user, case)| (user.is_ascii(), case.apply(user))) {
            // The Kelvin sign becomes a k, and a dotless i an I. So the name could be that of another user.
            Some((false, user)) if user.is_ascii() => Err(refused(
                "the rule's change of case turns the name into ASCII, so it could pass for another one",
            )),
            Some((_, user)) if is_simple(&user) => Ok(user),
            Some(_) => Err(refused(
                "the result of the rule is empty, or has a / or an @",
            )),
            None => Err(refused(&format!(
                "none applies, and the default realm is {}",
                self.default_realm
            ))),
        }
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Self, String> {
        let invalid = || "is neither DEFAULT nor like RULE:[2:$1@$0](.*@REALM)s/@.*//".to_owned();
        let regex = |pattern| {
            JavaRegex::new(pattern)
                .map_err(|reason| format!("has an expression that is not supported: {reason}"))
        };
        let (head, mut rest) = text
            .strip_prefix("RULE:[")
            .and_then(|it| it.split_once(']'))
            .ok_or_else(invalid)?;
        let (parts, format) = head.split_once(':').ok_or_else(invalid)?;
        let parts = parts.parse().map_err(|_| invalid())?;
        let mut filter = None;
        if let Some((pattern, behind)) = rest.strip_prefix('(').and_then(|it| it.split_once(')')) {
            (filter, rest) = (Some(regex(pattern)?), behind);
        }
        let mut substitution = None;
        if let Some((from, behind)) = rest.strip_prefix("s/").and_then(|it| it.split_once('/')) {
            let (to, behind) = behind.split_once('/').ok_or_else(invalid)?;
            let replacing =
                Substitution::new(regex(from)?, to).ok_or("has an invalid replacement")?;
            let (count, behind) = behind
                .strip_prefix('g')
                .map_or((1, behind), |it| (usize::MAX, it));
            (substitution, rest) = (Some((replacing, count)), behind);
        }
        let (case, "") = Case::take(rest.strip_prefix('/').unwrap_or(rest)) else {
            return Err(invalid());
        };
        Ok(Self {
            parts,
            format: pieces(format, parts)
                .ok_or(format!("has a $ without a number from 0 to {parts}"))?,
            filter,
            substitution,
            case,
        })
    }

    /// The user name before the change of case.
    fn apply(&self, name: &KerberosName) -> Option<String> {
        if name.parts.len() != self.parts {
            return None;
        }
        let mut text = String::new();
        for (literal, number) in &self.format {
            text += literal;
            text += match number {
                None => "",
                Some(0) => &name.realm,
                Some(part) => &name.parts[part - 1],
            };
        }
        if self
            .filter
            .as_ref()
            .is_some_and(|filter| !filter.matches(&text))
        {
            return None;
        }
        if let Some((substitution, count)) = &self.substitution {
            text = substitution.replace(&text, *count);
        }
        Some(text)
    }
}

fn pieces(mut format: &str, parts: usize) -> Option<Vec<(String, Option<usize>)>> {
    let mut pieces = Vec::new();
    while let Some((literal, rest)) = format.split_once('$') {
        format = rest.trim_start_matches(|next: char| next.is_ascii_digit());
        let number = rest[..rest.len() - format.len()].parse().ok();
        pieces.push((literal.to_owned(), Some(number.filter(|it| *it <= parts)?)));
    }
    pieces.push((format.to_owned(), None));
    Some(pieces)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn namer(rules: &str) -> Result<ShortNamer, String> {
        ShortNamer::new(&Vec::from_iter(rules.split(',').map(str::to_owned)), "HOME")
    }

    #[test]
    fn the_first_rule_that_applies_names_the_user() {
        for (rules, name, user) in [
            ("DEFAULT", "alice/app@HOME", Some("alice")),
            ("DEFAULT", "alice@OTHER", None),
            ("DEFAULT", "a/b/c@HOME", None),
            ("DEFAULT", "alice@OTHER@HOME", None),
            (
                "RULE:[1:$1@$0](.*@OTHER)s/@.*//,DEFAULT",
                "alice@OTHER",
                Some("alice"),
            ),
            ("RULE:[1:$1@$0](.*@OTHER)s/@.*//", "alice@OTHER.ORG", None),
            ("RULE:[1:$1@$0](.*@OTHER),DEFAULT", "alice@OTHER", None),
            (
                "RULE:[2:$2-$1]/U,DEFAULT",
                "alice/app@HOME",
                Some("APP-ALICE"),
            ),
            ("RULE:[2:$2-$1]/U,DEFAULT", "alice@HOME", Some("alice")),
            ("RULE:[1:$1]s/a/o/", "Banana@R", Some("Bonana")),
            ("RULE:[1:$1]s/a/o/g/L", "Banana@R", Some("bonono")),
            (
                "RULE:[1:$1](App\\..*)s/App\\.(.*)/$1/g",
                "App.x@R",
                Some("x"),
            ),
            ("RULE:[1:$1]s/.*//,DEFAULT", "alice@HOME", None),
            ("DEFAULT", "prüfer@HOME", Some("prüfer")),
            ("DEFAULT", "ann lee@HOME", Some("ann lee")),
            ("DEFAULT", "ann  lee@HOME", None),
            ("DEFAULT", " alice@HOME", None),
            ("RULE:[1:$1]/L", "alice @HOME", None),
            ("RULE:[1:$1]/L", "PRÜFER@HOME", Some("prüfer")),
            ("RULE:[1:$1](\\w+)", "prüfer@HOME", None),
            ("RULE:[1:$1]/L,DEFAULT", "\u{212a}afka@HOME", None),
            ("RULE:[1:$1]/U", "adm\u{131}n@HOME", None),
            ("RULE:[1:$1]s/ß/ss/U", "weiß@HOME", Some("WEISS")),
        ] {
            let found = namer(rules)
                .unwrap()
                .user(&KerberosName::parse(name, None).unwrap());
            assert_eq!(found.ok().as_deref(), user, "{rules} {name}");
        }
    }

    #[test]
    fn an_invalid_rule_is_refused() {
        for rule in [
            "default",
            "DEFAULT/L",
            "RULE:[:$1]",
            "RULE:[1:$2]",
            "RULE:[1:$]",
            "RULE:[1:$1]/l",
            "RULE:[1:$1](a(b))",
            "RULE:[1:$1]s/a/b",
        ] {
            assert!(namer(rule).unwrap_err().contains(rule), "{rule}");
        }
    }
}
