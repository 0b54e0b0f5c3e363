//! Resolves a `$ref`: first the document by its URI, then the subschema by pointer, anchor or id.

use std::collections::HashMap;

use percent_encoding::percent_decode_str;

use crate::json::Json;
use crate::limits::recurse;

/// A document and its base URI.
pub(super) struct Document<'a> {
    uri: String,
    json: &'a Json,
}

/// A subschema and the document that contains it.
#[derive(Clone, Copy)]
pub(super) struct Location<'a> {
    /// The index of the document.
    pub(super) document: usize,
    pub(super) json: &'a Json,
}

impl<'a> Location<'a> {
    /// The value of a keyword.
    pub(super) fn child(self, keyword: &str) -> Option<Location<'a>> {
        Some(Location { json: self.json.get(keyword)?, ..self })
    }

    /// The elements of a keyword whose value is an array.
    pub(super) fn elements(self, keyword: &str) -> impl Iterator<Item = Location<'a>> + use<'a> {
        self.json
            .get(keyword)
            .and_then(Json::as_array)
            .unwrap_or_default()
            .iter()
            .map(move |json| Location { json, ..self })
    }

    /// The members of a keyword whose value is an object.
    pub(super) fn members(self, keyword: &str) -> impl Iterator<Item = (&'a str, Location<'a>)> + use<'a> {
        let members = self.json.get(keyword).and_then(Json::as_object).into_iter().flatten();
        members.map(move |(name, json)| (name.as_str(), Location { json, ..self }))
    }
}

/// The documents of a schema: the root first, then the referenced ones.
pub(super) struct Documents<'a> {
    documents: Vec<Document<'a>>,
    /// Schemas by their ids and anchors, as absolute URIs.
    by_uri: HashMap<String, Location<'a>>,
}

/// The base URI of a schema without an id.
const NO_ID: &str = "mem://input/";

impl<'a> Documents<'a> {
    pub(super) fn new(root: &'a Json, references: &'a [(String, Json)]) -> Documents<'a> {
        let base = match id_of(root) {
            Some(id) => join(NO_ID, id),
            None => NO_ID.to_owned(),
        };
        let mut documents = vec![Document { uri: without_fragment(&base).to_owned(), json: root }];
        for (name, json) in references {
            documents.push(Document { uri: without_fragment(&join(&base, name)).to_owned(), json });
        }

        let mut by_uri = HashMap::new();
        for (index, document) in documents.iter().enumerate() {
            collect_ids(document.json, &document.uri, index, &mut by_uri);
        }
        Documents { documents, by_uri }
    }

    pub(super) fn root(&self) -> Location<'a> {
        Location { document: 0, json: self.documents[0].json }
    }

    /// Whether a subschema has an `$id`. [`Documents::find`] does not use it as the base URI of the references inside.
    pub(super) fn has_embedded_id(&self) -> bool {
        let is_root = |location: &Location<'_>| std::ptr::eq(location.json, self.json(location.document));
        self.by_uri.values().any(|location| !is_root(location) && location.json.get("$id").is_some())
    }

    pub(super) fn json(&self, document: usize) -> &'a Json {
        self.documents[document].json
    }

    /// Resolves a `$ref` in the document `from`. Returns its absolute URI and its target.
    pub(super) fn find(&self, reference: &str, from: usize) -> Result<(String, Location<'a>), String> {
        let absolute = join(&self.documents[from].uri, reference);
        if let Some(location) = self.by_uri.get(absolute.trim_end_matches('#')) {
            return Ok((absolute, *location));
        }

        let (uri, fragment) = absolute.split_once('#').unwrap_or((&absolute, ""));
        let document = match self.documents.iter().position(|document| document.uri == uri) {
            Some(index) => Location { document: index, json: self.documents[index].json },
            None => match self.by_uri.get(uri) {
                Some(location) => *location,
                None if uri.starts_with("http://") || uri.starts_with("https://") => {
                    return Err(format!("Remote schema reference fetching over HTTP(S) is disabled: {uri}"));
                }
                None => return Err(format!("no reference is named '{}'", without_fragment(reference))),
            },
        };
        let json = resolve_pointer(document.json, fragment).ok_or_else(|| format!("'{reference}' leads to nothing"))?;
        Ok((absolute, Location { json, ..document }))
    }
}

/// Whether a URI names a meta-schema, which is treated as allowing every value.
pub(super) fn is_meta_schema(reference: &str) -> bool {
    let rest = reference.strip_prefix("http://").or_else(|| reference.strip_prefix("https://"));
    rest.is_some_and(|rest| rest.starts_with("json-schema.org/draft"))
}

fn id_of(json: &Json) -> Option<&str> {
    json.get("$id").or_else(|| json.get("id")).and_then(Json::as_str)
}

fn without_fragment(uri: &str) -> &str {
    uri.split_once('#').map_or(uri, |(uri, _)| uri)
}

/// Resolves a URI reference against a base URI.
fn join(base: &str, relative: &str) -> String {
    let is_absolute = relative.split_once(':').is_some_and(|(scheme, _)| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.'))
    });
    if is_absolute {
        return relative.to_owned();
    }

    let base = without_fragment(base);
    if relative.is_empty() || relative.starts_with('#') {
        return format!("{base}{relative}");
    }

    let host_end = base.find("://").map_or(0, |at| base[at + 3..].find('/').map_or(base.len(), |slash| at + 3 + slash));
    if let Some(path) = relative.strip_prefix('/') {
        return format!("{}/{path}", &base[..host_end]);
    }

    let folder = base[host_end..].rfind('/').map_or(base, |slash| &base[..host_end + slash]);
    let mut folder = folder.to_owned();
    let mut rest = relative;
    loop {
        if let Some(next) = rest.strip_prefix("./") {
            rest = next;
        } else if let Some(next) = rest.strip_prefix("../") {
            rest = next;
            if let Some(slash) = folder[host_end.min(folder.len())..].rfind('/') {
                folder.truncate(host_end + slash);
            }
        } else {
            return format!("{folder}/{rest}");
        }
    }
}

fn collect_ids<'a>(json: &'a Json, base: &str, document: usize, by_uri: &mut HashMap<String, Location<'a>>) {
    match json {
        Json::Object(members) => recurse(|| {
            let own = id_of(json).map(|id| join(base, id));
            let inner_base = own.as_deref().map_or(base, without_fragment);
            if let Some(own) = &own {
                by_uri.entry(own.trim_end_matches('#').to_owned()).or_insert(Location { document, json });
            }
            if let Some(anchor) = json.get("$anchor").and_then(Json::as_str) {
                by_uri.entry(format!("{inner_base}#{anchor}")).or_insert(Location { document, json });
            }
            for (name, value) in members {
                if !matches!(name.as_str(), "enum" | "const" | "default" | "examples") {
                    collect_ids(value, inner_base, document, by_uri);
                }
            }
        }),
        Json::Array(elements) => {
            recurse(|| elements.iter().for_each(|element| collect_ids(element, base, document, by_uri)));
        }
        _ => {}
    }
}

/// Resolves the JSON pointer in a URI fragment.
fn resolve_pointer<'a>(json: &'a Json, fragment: &str) -> Option<&'a Json> {
    if fragment.is_empty() || fragment == "/" {
        return Some(json);
    }

    let mut current = json;
    for (depth, token) in fragment.strip_prefix('/')?.split('/').enumerate() {
        let token = percent_decode_str(token).decode_utf8_lossy().replace("~1", "/").replace("~0", "~");
        current = match current {
            Json::Object(members) => match members.get(&token) {
                Some(next) => next,
                // A pointer to `$defs` falls back to `definitions`.
                None if depth == 0 && token == "$defs" => members.get("definitions")?,
                None => return None,
            },
            Json::Array(elements) => elements.get(token.parse::<usize>().ok()?)?,
            _ => return None,
        };
    }
    Some(current)
}
