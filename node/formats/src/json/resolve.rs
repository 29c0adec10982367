//! Resolves `$ref` among a schema and its dependencies. URLs are only names; nothing is loaded.

use std::collections::HashMap;

use boon::Draft;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use url::Url;

use super::limits::{ID_BYTES_MAX, IDS_MAX};

/// The base of relative names.
const BASE: &str = "schema:///";

/// Keywords whose value is a subschema or an array of them.
const SUBSCHEMA_KEYWORDS: [&str; 16] = [
    "additionalItems",
    "additionalProperties",
    "allOf",
    "anyOf",
    "contains",
    "contentSchema",
    "else",
    "if",
    "items",
    "not",
    "oneOf",
    "prefixItems",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];

/// Keywords whose value maps names to subschemas.
const MAP_KEYWORDS: [&str; 6] =
    ["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

/// A document, or a subschema with its own `$id`.
struct Resource<'a> {
    value: &'a Value,
    document: usize,
    url: Url,
    draft: Draft,
    /// Whether its own `$schema` names a supported draft.
    is_declared: bool,
    anchors: HashMap<&'a str, &'a Value>,
}

/// A subschema, and the index of the resource that contains it.
#[derive(Clone, Copy)]
pub(super) struct Located<'a> {
    pub value: &'a Value,
    resource: usize,
}

/// The resources of all documents. The first one is the schema itself.
pub(super) struct Resolver<'a> {
    base: Url,
    resources: Vec<Resource<'a>>,
    by_address: HashMap<*const Value, usize>,
    /// Within one document, which has precedence.
    by_local_url: HashMap<(usize, Url), usize>,
    by_name: HashMap<&'a str, usize>,
    by_url: HashMap<Url, usize>,
    /// The subschemas with each `$dynamicAnchor`; `$recursiveAnchor` has the empty name.
    dynamic_anchors: HashMap<&'a str, Vec<Located<'a>>>,
}

impl<'a> Resolver<'a> {
    pub fn new(root: &'a Value, dependencies: &'a [(&'a str, Value)]) -> Result<Self, String> {
        let base = Url::parse(BASE).map_err(|error| error.to_string())?;
        let mut resolver = Self {
            base: base.clone(),
            resources: Vec::new(),
            by_address: HashMap::new(),
            by_local_url: HashMap::new(),
            by_name: HashMap::new(),
            by_url: HashMap::new(),
            dynamic_anchors: HashMap::new(),
        };
        resolver.add_document(root, 0, &base, Draft::V7)?;
        let (root_url, draft) = (resolver.resources[0].url.clone(), resolver.resources[0].draft);
        for (index, (name, value)) in dependencies.iter().enumerate() {
            let name = name.trim_end_matches('#');
            let url = base.join(name).unwrap_or_else(|_| base.clone());
            let resource = resolver
                .add_document(value, index + 1, &url, draft)
                .map_err(|error| format!("in the reference {name:?}: {error}"))?;
            resolver.by_name.insert(name, resource);
            for url in root_url.join(name).into_iter().chain([url]) {
                resolver.by_url.insert(url, resource);
            }
        }
        Ok(resolver)
    }

    pub fn root(&self) -> Located<'a> {
        Located { value: self.resources[0].value, resource: 0 }
    }

    pub fn draft(&self, schema: Located<'a>) -> Draft {
        self.resources[schema.resource].draft
    }

    /// Whether the draft of a subschema is only the default.
    pub fn has_default_draft(&self, schema: Located<'a>) -> bool {
        let is_declared = |resource: usize| self.resources[resource].is_declared;
        self.draft(schema) == Draft::V7 && !is_declared(0) && !is_declared(schema.resource)
    }

    /// The first `$schema` that names a draft which is not supported. It is read as the default.
    pub fn unsupported_draft(&self) -> Option<&'a str> {
        let values = self.resources.iter().map(|resource| resource.value);
        values.filter(|value| draft_of(value).is_none()).find_map(draft_url)
    }

    /// Whether a `$ref` names an HTTP URL that is not among the documents.
    pub fn is_remote(&self, from: Located<'a>, reference: &str) -> bool {
        let name = reference.split_once('#').map_or(reference, |(name, _)| name);
        let url = self.resources[from.resource].url.join(name);
        self.find(from.resource, name).is_none()
            && url.is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
    }

    /// Locates a value that is directly within `parent`.
    pub fn child(&self, parent: Located<'a>, value: &'a Value) -> Located<'a> {
        let own = self.by_address.get(&std::ptr::from_ref(value));
        Located { value, resource: own.copied().unwrap_or(parent.resource) }
    }

    /// Resolves a `$ref` of the subschema `from`.
    pub fn resolve(&self, from: Located<'a>, reference: &str) -> Result<Located<'a>, String> {
        let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let resource = self.find(from.resource, name).ok_or_else(|| {
            format!(
                "{name:?} is not among the schema's references, and files and URLs are never \
                 loaded; register it and add a reference with that name"
            )
        })?;
        let missing = || format!("the target of the reference {reference:?} does not exist");
        let fragment = percent_decode_str(fragment).decode_utf8().map_err(|_| missing())?;
        let Resource { value, anchors, .. } = &self.resources[resource];
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return Ok(Located { value: anchors.get(&*fragment).ok_or_else(missing)?, resource });
        }
        let mut found = Located { value, resource };
        for segment in fragment.split('/').skip(1) {
            let value = found.value.pointer(&format!("/{segment}")).ok_or_else(missing)?;
            found = self.child(found, value);
        }
        Ok(found)
    }

    /// Resolves a `$dynamicRef` or `$recursiveRef` whose target is the same for every message:
    /// the anchor exists once, or the outermost resource has it.
    pub fn resolve_dynamic(
        &self,
        from: Located<'a>,
        reference: &str,
    ) -> Result<Located<'a>, String> {
        let initial = self.resolve(from, reference)?;
        let name = reference.split_once('#').map_or("", |(_, name)| name);
        if dynamic_anchor(initial.value) != Some(name) {
            return Ok(initial);
        }
        match self.dynamic_anchors.get(name).map(Vec::as_slice) {
            None | Some([_]) => Ok(initial),
            Some(all) => all.iter().find(|anchor| anchor.resource == 0).copied().ok_or_else(|| {
                format!(
                    "the dynamic reference {reference:?} has several possible targets; declare \
                     its anchor in the top-level schema"
                )
            }),
        }
    }

    fn find(&self, from: usize, name: &str) -> Option<usize> {
        if name.is_empty() {
            return Some(from);
        }
        let Resource { document, url, .. } = &self.resources[from];
        let url = url.join(name).ok();
        let local = url.clone().and_then(|url| self.by_local_url.get(&(*document, url)));
        let found = local.or_else(|| self.by_name.get(name)).or_else(|| self.by_url.get(&url?));
        found.or_else(|| self.by_url.get(&self.base.join(name).ok()?)).copied()
    }

    fn add_document(
        &mut self,
        value: &'a Value,
        document: usize,
        url: &Url,
        default: Draft,
    ) -> Result<usize, String> {
        let draft = draft_of(value).unwrap_or(default);
        let resource = self.add_resource(value, document, url, draft)?;
        self.index(value, resource)?;
        Ok(resource)
    }

    fn add_resource(
        &mut self,
        value: &'a Value,
        document: usize,
        base: &Url,
        draft: Draft,
    ) -> Result<usize, String> {
        // An id that is not a URL is only a label, as it is for Confluent.
        let url = base.join(split_id(value, draft).0).unwrap_or_else(|_| base.clone());
        if url.as_str().len() > ID_BYTES_MAX {
            return Err(format!("an $id is longer than the limit of {ID_BYTES_MAX} bytes"));
        }
        let resource = self.resources.len();
        if resource == IDS_MAX {
            return Err(format!("more than the limit of {IDS_MAX} subschemas have an $id"));
        }
        self.by_address.insert(value, resource);
        self.by_local_url.entry((document, url.clone())).or_insert(resource);
        self.by_url.entry(url.clone()).or_insert(resource);
        let (is_declared, anchors) = (draft_of(value).is_some(), HashMap::new());
        self.resources.push(Resource { value, document, url, draft, is_declared, anchors });
        Ok(resource)
    }

    /// Records the ids and anchors of a subschema and of those within it.
    fn index(&mut self, value: &'a Value, mut resource: usize) -> Result<(), String> {
        let Value::Object(members) = value else { return Ok(()) };
        let Resource { document, draft, value: outer, .. } = self.resources[resource];
        let is_ignored = draft < Draft::V2019_09 && members.contains_key("$ref");
        let (id, id_anchor) = if is_ignored { ("", "") } else { split_id(value, draft) };
        if !id.is_empty() && !std::ptr::eq(value, outer) {
            let base = self.resources[resource].url.clone();
            resource =
                self.add_resource(value, document, &base, draft_of(value).unwrap_or(draft))?;
        }
        let dynamic = dynamic_anchor(value);
        if let Some(name) = dynamic {
            self.dynamic_anchors.entry(name).or_default().push(Located { value, resource });
        }
        let anchors = [Some(id_anchor), value["$anchor"].as_str(), dynamic];
        for name in anchors.into_iter().flatten().filter(|name| !name.is_empty()) {
            self.resources[resource].anchors.entry(name).or_insert(value);
        }
        for (keyword, member) in members {
            let holds_subschemas = SUBSCHEMA_KEYWORDS.contains(&keyword.as_str());
            if let Some(map) = member.as_object().filter(|_| MAP_KEYWORDS.contains(&&**keyword)) {
                map.values().try_for_each(|child| self.index(child, resource))?;
            } else if let Some(list) = member.as_array().filter(|_| holds_subschemas) {
                list.iter().try_for_each(|child| self.index(child, resource))?;
            } else if holds_subschemas {
                self.index(member, resource)?;
            }
        }
        Ok(())
    }
}

fn dynamic_anchor(value: &Value) -> Option<&str> {
    value["$dynamicAnchor"].as_str().or((value["$recursiveAnchor"] == true).then_some(""))
}

/// The URL and the fragment of a subschema's id; either may be empty.
fn split_id(value: &Value, draft: Draft) -> (&str, &str) {
    let id = value[if draft == Draft::V4 { "id" } else { "$id" }].as_str().unwrap_or_default();
    id.split_once('#').unwrap_or((id, ""))
}

/// `None` if `$schema` names no draft, but for example a custom meta-schema.
fn draft_url(value: &Value) -> Option<&str> {
    value["$schema"].as_str().filter(|url| url.contains("json-schema.org/draft"))
}

fn draft_of(value: &Value) -> Option<Draft> {
    Draft::from_url(draft_url(value)?.trim_end_matches(['#', '/']))
}
