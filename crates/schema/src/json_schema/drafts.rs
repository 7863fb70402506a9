//! Which keywords each draft of JSON Schema has.

/// The draft of a schema that names none, or an unknown one. It has the keywords of all drafts.
pub(super) const ANY_DRAFT: u16 = u16::MAX;

pub(super) fn draft_of(address: &str) -> u16 {
    let drafts = [
        ("draft-04", 4),
        ("draft-06", 6),
        ("draft-07", 7),
        ("draft/2019-09", 2019),
        ("draft/2020-12", 2020),
    ];
    let is_named = |name| address.contains(&format!("json-schema.org/{name}/"));
    let known = drafts.into_iter().find(|(name, _)| is_named(*name));
    known.map_or(ANY_DRAFT, |(_, draft)| draft)
}

/// The draft that has brought a keyword.
fn first_draft(keyword: &str) -> u16 {
    match keyword {
        "const" | "contains" | "propertyNames" => 6,
        "if" | "then" | "else" => 7,
        "dependentRequired"
        | "dependentSchemas"
        | "minContains"
        | "maxContains"
        | "unevaluatedItems"
        | "unevaluatedProperties" => 2019,
        "prefixItems" => 2020,
        _ => 4,
    }
}

/// Whether a keyword of another draft has no effect in this one.
pub(super) fn is_ignored(keyword: &str, draft: u16) -> bool {
    draft < first_draft(keyword) || keyword == "dependencies" && matches!(draft, 2019 | 2020)
}
