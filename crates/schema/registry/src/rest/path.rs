//! Parses the path and the query string of a request.

use std::sync::Arc;

use percent_encoding::percent_decode_str;

use crate::state::State;
use crate::subject::{self, ANY_CONTEXT};

/// An endpoint and its path parameters. Subjects are qualified; an empty one denotes the global scope.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Endpoint {
    Root,
    Subjects,
    Subject(Arc<str>),
    Metadata(Arc<str>),
    Versions(Arc<str>),
    Version(Arc<str>, String),
    VersionSchema(Arc<str>, String),
    ReferencedBy(Arc<str>, String),
    Tags(Arc<str>, String),
    Schemas,
    Types,
    Id(i32),
    IdSchema(i32),
    IdSubjects(i32),
    IdVersions(i32),
    Guid(String),
    GuidIds(String),
    Config(Arc<str>),
    Mode(Arc<str>),
    CompatibilityWithAll(Arc<str>),
    CompatibilityWithOne(Arc<str>, String),
    Contexts,
    Context(Arc<str>),
    ClusterId,
    ServerVersion,
}

impl Endpoint {
    pub(super) fn methods(&self) -> &'static [&'static str] {
        use Endpoint::*;
        match self {
            Root => &["GET", "POST"],
            Subject(_) => &["POST", "DELETE"],
            Versions(_) => &["GET", "POST"],
            Version(..) => &["GET", "DELETE"],
            Tags(..) | CompatibilityWithAll(_) | CompatibilityWithOne(..) => &["POST"],
            Config(_) | Mode(_) => &["GET", "PUT", "DELETE"],
            Context(_) => &["DELETE"],
            Subjects | Metadata(_) | VersionSchema(..) | ReferencedBy(..) | Schemas | Types | Id(_) | IdSchema(_)
            | IdSubjects(_) | IdVersions(_) | Guid(_) | GuidIds(_) | Contexts | ClusterId | ServerVersion => &["GET"],
        }
    }
}

/// The query parameters of a request.
#[derive(Debug, Clone, Default)]
pub(super) struct Query(Vec<(String, String)>);

impl Query {
    pub(super) fn parse(text: &str) -> Query {
        Query(form_urlencoded::parse(text.as_bytes()).into_owned().collect())
    }

    pub(super) fn all<'q>(&'q self, name: &'q str) -> impl Iterator<Item = &'q str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Python's clients write `True`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Applies the parameters `offset` and `limit`.
    pub(super) fn page<T>(&self, items: impl Iterator<Item = T>, limit_max: usize) -> Vec<T> {
        let number = |name| self.get(name).and_then(|value| value.parse::<i64>().ok());
        let offset = number("offset").and_then(|offset| usize::try_from(offset).ok()).unwrap_or_default();
        let limit = number("limit").and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
        items.skip(offset).take(limit.filter(|limit| *limit <= limit_max).unwrap_or(limit_max)).collect()
    }

    fn set(&mut self, name: &str, value: String) {
        self.0.retain(|(key, _)| key != name);
        self.0.push((name.to_owned(), value));
    }
}

/// Invalid UTF-8 is replaced.
fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// The subject prefix of a context, whose name may be given with or without its dot and colons.
fn context_prefix(name: &str) -> String {
    match name.trim_matches(':').trim_start_matches('.') {
        "" => String::new(),
        name => format!(":.{name}:"),
    }
}

/// Matches a path to an endpoint and resolves aliases. `/contexts/.lab/subjects/a` means `/subjects/:.lab:a`.
pub(super) fn find(path: &str, mut query: Query, state: &State) -> Option<(Endpoint, Query)> {
    let segments: Vec<String> = path.split('/').filter(|segment| !segment.is_empty()).map(decode).collect();
    let mut segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let mut context = String::new();
    if let ["contexts", name, _, ..] = segments[..] {
        context = context_prefix(name);
        segments.drain(..2);
    }

    let outer = subject::Subject::parse(&context);
    let qualified = |subject: &str| -> Arc<str> { outer.relative(subject).qualified() };
    let aliased = |subject: &str| follow_alias(state, qualified(subject));
    match segments.first() {
        Some(&"schemas") if segments.len() > 1 => {
            if let Some(subject) =
                query.get("subject").map(aliased).or_else(|| (!context.is_empty()).then(|| context.as_str().into()))
            {
                query.set("subject", subject.to_string());
            }
        }
        Some(&("schemas" | "subjects")) if segments.len() == 1 && !context.is_empty() => {
            let prefix = query.get("subjectPrefix").unwrap_or_default();
            if !prefix.starts_with(":.") && !prefix.starts_with(ANY_CONTEXT) {
                query.set("subjectPrefix", format!("{context}{prefix}"));
            }
        }
        _ => {}
    }

    let id = |text: &str| text.parse::<i32>().ok();
    use Endpoint::*;
    let endpoint = match segments[..] {
        [] => Root,
        ["subjects"] => Subjects,
        ["subjects", subject] => Subject(aliased(subject)),
        ["subjects", subject, "metadata"] => Metadata(aliased(subject)),
        ["subjects", subject, "versions"] => Versions(aliased(subject)),
        ["subjects", subject, "versions", version] => Version(aliased(subject), version.to_owned()),
        ["subjects", subject, "versions", version, "schema"] => VersionSchema(aliased(subject), version.to_owned()),
        ["subjects", subject, "versions", version, "referencedby"] => {
            ReferencedBy(aliased(subject), version.to_owned())
        }
        ["subjects", subject, "versions", version, "tags"] => Tags(aliased(subject), version.to_owned()),
        ["schemas"] => Schemas,
        ["schemas", "types"] => Types,
        ["schemas", "ids", number] => Id(id(number)?),
        ["schemas", "ids", number, "schema"] => IdSchema(id(number)?),
        ["schemas", "ids", number, "subjects"] => IdSubjects(id(number)?),
        ["schemas", "ids", number, "versions"] => IdVersions(id(number)?),
        ["schemas", "guids", guid] => Guid(guid.to_owned()),
        ["schemas", "guids", guid, "ids"] => GuidIds(guid.to_owned()),
        ["config"] => Config(qualified("")),
        ["config", subject] => Config(qualified(subject)),
        ["mode"] => Mode(qualified("")),
        ["mode", subject] => Mode(qualified(subject)),
        ["compatibility", "subjects", subject, "versions"] => CompatibilityWithAll(aliased(subject)),
        ["compatibility", "subjects", subject, "versions", version] => {
            CompatibilityWithOne(aliased(subject), version.to_owned())
        }
        ["contexts"] => Contexts,
        ["contexts", name] => Context(context_prefix(name).into()),
        ["v1", "metadata", "id"] => ClusterId,
        ["v1", "metadata", "version"] => ServerVersion,
        _ => return None,
    };
    Some((endpoint, query))
}

fn follow_alias(state: &State, subject: Arc<str>) -> Arc<str> {
    if subject.is_empty() || !state.has_own_config(&subject) {
        return subject;
    }
    let config = state.config(&subject);
    let alias = config.as_ref().and_then(|config| config.text("alias"));
    alias.map(|alias| subject::Subject::parse(&subject).relative(alias).qualified()).unwrap_or(subject)
}
