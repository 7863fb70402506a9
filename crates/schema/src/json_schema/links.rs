//! Checks the keywords of a JSON Schema, and finds the target of each `$ref`. A target is in the schema itself or in one
//! of its references, and is never fetched.

use std::collections::HashMap;
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use url::Url;

use super::drafts::{ANY_DRAFT, draft_of, is_ignored};
use crate::comparison::{Fault, Verdict, require};
use crate::json::Json;
use crate::limits::MAX_DEPTH;

/// The address of a schema without `$id`.
pub(super) const BASE: &str = "schema:///";
pub(super) static ANYTHING: Json = Json::Bool(true);
const TYPES: [&str; 7] = [
    "array", "boolean", "integer", "null", "number", "object", "string",
];
/// Each relative `$id` and `$ref` gets a copy of the address around it.
const MAX_ADDRESS_BYTES: usize = 2048;

/// What tells the parts of a schema apart.
pub(super) fn identity(json: &Json) -> usize {
    std::ptr::from_ref(json).addr()
}

#[derive(Default)]
pub(super) struct Links<'a> {
    /// By the identity of the schema with the `$ref`.
    targets: HashMap<usize, &'a Json>,
    /// Schemas by their `$id` or anchor.
    named: HashMap<String, &'a Json>,
    /// The draft of each schema that has been visited.
    drafts: HashMap<usize, u16>,
    /// The draft around the schema that is being visited.
    draft: Option<u16>,
    /// The schemas with each anchor, in any resource.
    anchors: HashMap<String, Vec<&'a Json>>,
    /// The outermost schema with each `$dynamicAnchor`. That of `$recursiveAnchor` has no name.
    dynamic: HashMap<&'a str, &'a Json>,
    /// The schemas whose `$ref` is not resolved yet, with their base addresses.
    open: Vec<(&'a Json, Rc<Url>)>,
    /// The members of the objects that pointers have led through.
    members: HashMap<usize, HashMap<&'a str, &'a Json>>,
}

fn without_fragment(address: &str) -> &str {
    address.split('#').next().unwrap_or(address)
}

/// The import that `link` means, which leads to `address`: that with the link as its name, or else that with this `$id`, or
/// whose name is the longest end of the address.
fn imported<'a>(imports: &'a [(String, Json)], link: &str, address: &str) -> Option<&'a Json> {
    let decoded = |text| percent_decode_str(without_fragment(text)).decode_utf8_lossy();
    let address = decoded(address);
    let is_end = |name| {
        let name = decoded(name);
        let name = name
            .rsplit("./")
            .next()
            .unwrap_or_default()
            .trim_start_matches('/');
        let before = address.strip_suffix(name).filter(|_| !name.is_empty());
        before.is_some_and(|it| it.is_empty() || it.ends_with('/'))
    };
    let has_id = |json: &'a Json| {
        let id = json["$id"].text().or(json["id"].text());
        id.is_some_and(|id| decoded(id) == address)
    };
    let named = imports
        .iter()
        .find(|(name, _)| without_fragment(name) == without_fragment(link));
    let fitting = imports
        .iter()
        .filter(|(name, json)| is_end(name) || has_id(json));
    let (_, json) = named.or_else(|| fitting.max_by_key(|(name, _)| name.len()))?;
    Some(json)
}

impl<'a> Links<'a> {
    pub(super) fn from_schema(
        root: &'a Json,
        imports: &'a [(String, Json)],
    ) -> Result<Self, Fault> {
        let mut links = Self::default();
        links.named.insert(BASE.to_owned(), root);
        links.visit(
            root,
            &Rc::new(Url::parse(BASE).map_err(|error| error.to_string())?),
        )?;
        let mut resolved = Vec::new();
        while let Some((schema, base)) = links.open.pop() {
            let link = schema["$ref"].text().unwrap_or_default();
            links.draft = links.draft(schema);
            let target = links
                .resolve(link, &base, imports)
                .map_err(|fault| format!("$ref {link}: {fault}"))?;
            links.targets.insert(identity(schema), target);
            resolved.push((schema, link));
        }
        for (schema, link) in resolved {
            let mut chain = std::iter::successors(Some(schema), |it| links.target(it));
            require!(
                chain.nth(MAX_DEPTH).is_none(),
                "$ref {link} is circular, or leads through more than {MAX_DEPTH} others"
            );
        }
        Ok(links)
    }

    /// What the `$ref` of a schema points to.
    pub(super) fn target(&self, schema: &Json) -> Option<&'a Json> {
        self.targets.get(&identity(schema)).copied()
    }

    /// `None` for a part of a document that is no schema.
    pub(super) fn draft(&self, schema: &Json) -> Option<u16> {
        self.drafts.get(&identity(schema)).copied()
    }

    /// The only schema that a link such as `#name` can mean, wherever the validation has come from.
    pub(super) fn sole_anchor(&self, link: &str) -> Option<&'a Json> {
        match self.anchors.get(link.strip_prefix('#')?)?[..] {
            [only] => Some(only),
            _ => None,
        }
    }

    /// What its `$dynamicRef` or `$recursiveRef` points to, if the validation begins at `root`.
    pub(super) fn dynamic_target(&self, schema: &Json, root: &'a Json) -> Option<&'a Json> {
        let link = schema["$dynamicRef"]
            .text()
            .or(schema["$recursiveRef"].text())?;
        let (_, anchor) = link.split_once('#')?;
        let anchored = self.dynamic.get(anchor).copied();
        anchored.or(anchor.is_empty().then_some(root))
    }

    fn resolve(
        &mut self,
        link: &str,
        base: &Url,
        imports: &'a [(String, Json)],
    ) -> Result<&'a Json, Fault> {
        let (address, fragment) = join(base, link)?;
        let document = self
            .named
            .get(address.as_str())
            .copied()
            .or_else(|| imported(imports, link, address.as_str()));
        let mut target = match document {
            Some(document) => document,
            None if address.host_str() == Some("json-schema.org") => return Ok(&ANYTHING),
            None => return Err("it is neither in this schema nor among its references".into()),
        };
        self.named.insert(address.to_string(), target);
        self.visit(target, &address)?;
        if !fragment.is_empty() && !fragment.starts_with('/') {
            let (own, _) = join(&address, target["$id"].text().unwrap_or_default())?;
            let anchored = [address, own]
                .into_iter()
                .find_map(|it| self.named.get(&format!("{it}#{fragment}")));
            return Ok(anchored.ok_or("there is no such anchor")?);
        }
        for step in fragment.split('/').skip(1) {
            let step = step.replace("~1", "/").replace("~0", "~");
            let members = self
                .members
                .entry(identity(target))
                .or_insert_with(|| target.by_name());
            let next = members
                .get(step.as_str())
                .copied()
                .or_else(|| target.items().get(step.parse::<usize>().ok()?));
            target = next.ok_or_else(|| format!("there is no \"{step}\""))?;
        }
        self.visit(target, &address).map(|()| target)
    }

    fn visit(&mut self, schema: &'a Json, base: &Rc<Url>) -> Verdict {
        require!(
            matches!(schema, Json::Object(_) | Json::Bool(_)),
            "a schema must be an object, true or false"
        );
        if self.drafts.contains_key(&identity(schema)) {
            return Ok(());
        }
        let around = self.draft;
        self.draft = schema["$schema"].text().map(draft_of).or(around);
        self.drafts
            .insert(identity(schema), self.draft.unwrap_or(ANY_DRAFT));
        let id = schema["$id"].text().or(schema["id"].text());
        let (base, anchor) =
            id.map_or(Ok((Rc::clone(base), String::new())), |id| join(base, id))?;
        if id.is_some() {
            self.named.entry(base.to_string()).or_insert(schema);
        }
        let anchors = [
            Some(anchor.as_str()),
            schema["$anchor"].text(),
            schema["$dynamicAnchor"].text(),
        ];
        for anchor in anchors.into_iter().flatten().filter(|it| !it.is_empty()) {
            self.named.insert(format!("{base}#{anchor}"), schema);
            self.anchors
                .entry(anchor.to_owned())
                .or_default()
                .push(schema);
        }
        let recursive = schema["$recursiveAnchor"].is_true().then_some("");
        if let Some(anchor) = schema["$dynamicAnchor"].text().or(recursive) {
            self.dynamic.entry(anchor).or_insert(schema);
        }
        if schema.get("$ref").is_some() {
            self.open.push((schema, Rc::clone(&base)));
        }
        let mut keywords = schema.members().iter();
        keywords.try_for_each(|(name, value)| {
            self.keyword(name, value, &base)
                .map_err(|fault| fault.within(name))
        })?;
        self.draft = around;
        Ok(())
    }

    fn keyword(&mut self, name: &str, value: &'a Json, base: &Rc<Url>) -> Verdict {
        let is_array = matches!(value, Json::Array(_));
        match name {
            "items" if !is_array => self.visit(value, base)?,
            "additionalItems"
            | "additionalProperties"
            | "contains"
            | "else"
            | "if"
            | "not"
            | "propertyNames"
            | "then"
            | "unevaluatedItems"
            | "unevaluatedProperties" => self.visit(value, base)?,
            "allOf" | "anyOf" | "oneOf" | "items" | "prefixItems" => {
                require!(is_array, "it must be an array");
                for (index, item) in value.items().iter().enumerate() {
                    self.visit(item, base)
                        .map_err(|fault| fault.within(&index.to_string()))?;
                }
            }
            "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "patternProperties"
            | "properties" => {
                require!(matches!(value, Json::Object(_)), "it must be an object");
                for (key, member) in value.members() {
                    if name != "dependencies" || !matches!(member, Json::Array(_)) {
                        self.visit(member, base)
                            .map_err(|fault| fault.within(key))?;
                    }
                }
            }
            "type" => {
                let names = if is_array {
                    value.items()
                } else {
                    std::slice::from_ref(value)
                };
                require!(
                    names
                        .iter()
                        .all(|it| it.text().is_some_and(|it| TYPES.contains(&it))),
                    "it must be one of {}",
                    TYPES.join(", ")
                );
            }
            "required" => require!(
                is_array && value.items().iter().all(|it| it.text().is_some()),
                "it must be an array of strings"
            ),
            "enum" => require!(is_array, "it must be an array"),
            "$ref" | "pattern" => require!(value.text().is_some(), "it must be a string"),
            "maximum" | "minimum" | "multipleOf" | "maxItems" | "minItems" | "maxLength"
            | "minLength" | "maxProperties" | "minProperties" => {
                require!(matches!(value, Json::Number(_)), "it must be a number")
            }
            _ => {}
        }
        Ok(())
    }
}

/// A copy of a document without the keywords that the draft of each schema in it ignores.
pub(super) fn effective(json: &Json, links: &Links<'_>) -> Json {
    match json {
        Json::Array(items) => items.iter().map(|it| effective(it, links)).collect(),
        Json::Object(members) => {
            let draft = links.draft(json).unwrap_or(ANY_DRAFT);
            let kept = members.iter().filter(|(name, _)| !is_ignored(name, draft));
            Json::Object(
                kept.map(|(name, it)| (name.clone(), effective(it, links)))
                    .collect(),
            )
        }
        other => other.clone(),
    }
}

/// The address that `link` means, and its fragment.
fn join(base: &Url, link: &str) -> Result<(Rc<Url>, String), Fault> {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    let address = match path {
        "" => Ok(base.clone()),
        // Nothing can be relative to a URN.
        _ => base
            .join(path)
            .or_else(|_| Url::parse(&format!("{BASE}{path}"))),
    };
    let address = address.map_err(|error| format!("{link} is no valid address: {error}"))?;
    require!(
        address.as_str().len() <= MAX_ADDRESS_BYTES,
        "an address has more than {MAX_ADDRESS_BYTES} bytes"
    );
    Ok((
        Rc::new(address),
        percent_decode_str(fragment)
            .decode_utf8_lossy()
            .into_owned(),
    ))
}
