//! Names of subjects with their context, as Confluent writes them: `:.context:subject`, and the subject alone in the default
//! context. In the state and in `_schemas` every subject stands under its `qualified` name.

use std::sync::Arc;

/// The context of subjects that name none.
pub const DEFAULT_CONTEXT: &str = ".";

/// The context whose settings apply where no other are given.
pub const GLOBAL_CONTEXT: &str = ".__GLOBAL";

/// The prefix of all subjects in every context.
pub const ANY_CONTEXT: &str = ":*:";

const RESERVED: [&str; 2] = ["__GLOBAL", "__EMPTY"];

/// A subject taken apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subject<'a> {
    /// With its leading point.
    pub context: &'a str,
    /// The name within the context; empty for the context itself.
    pub name: &'a str,
}

impl<'a> Subject<'a> {
    /// Takes apart what a client or a record says. Every text is a subject.
    pub fn parse(text: &'a str) -> Subject<'a> {
        let Some(qualified) = text.strip_prefix(':').filter(|rest| rest.starts_with('.')) else {
            return Subject { context: DEFAULT_CONTEXT, name: text };
        };
        let (context, name) = qualified.split_once(':').unwrap_or((qualified, ""));
        Subject { context, name }
    }

    /// What stands before the names of this context's subjects.
    pub fn prefix(&self) -> String {
        if self.context == DEFAULT_CONTEXT { String::new() } else { format!(":{}:", self.context) }
    }

    /// The one name by which the subject is known.
    pub fn qualified(&self) -> Arc<str> {
        if self.context == DEFAULT_CONTEXT {
            self.name.into()
        } else {
            format!(":{}:{}", self.context, self.name).into()
        }
    }

    /// Whether this names a whole context, not a subject in it.
    pub fn is_context(&self) -> bool {
        self.name.is_empty()
    }

    /// Whether settings for this subject are those of the whole registry.
    pub fn is_default_context(&self) -> bool {
        self.is_context() && self.context == DEFAULT_CONTEXT
    }

    /// The subject that a reference or an alias within `self` means by `other`.
    pub fn relative<'b>(&self, other: &'b str) -> Subject<'b>
    where
        'a: 'b,
    {
        let other = Subject::parse(other);
        if other.context == DEFAULT_CONTEXT { Subject { context: self.context, name: other.name } } else { other }
    }
}

/// Whether schemas may be registered under this name; `settings` only may be kept for the global context.
pub fn is_valid(subject: &str, settings: bool) -> bool {
    let parsed = Subject::parse(subject);
    !subject.chars().any(char::is_control)
        && !RESERVED.contains(&parsed.name)
        && (settings || parsed.context != GLOBAL_CONTEXT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_carry_their_context() {
        for (text, context, name, qualified) in [
            ("orders-value", ".", "orders-value", "orders-value"),
            (":.:orders", ".", "orders", "orders"),
            (":.lab:orders", ".lab", "orders", ":.lab:orders"),
            (":.lab:a:b", ".lab", "a:b", ":.lab:a:b"),
            (":.lab:", ".lab", "", ":.lab:"),
            (":.lab", ".lab", "", ":.lab:"),
            (":x:orders", ".", ":x:orders", ":x:orders"),
            ("", ".", "", ""),
        ] {
            let subject = Subject::parse(text);
            assert_eq!((subject.context, subject.name, &*subject.qualified()), (context, name, qualified), "{text}");
        }
    }

    #[test]
    fn references_stay_in_the_context_of_their_schema() {
        let subject = Subject::parse(":.lab:orders");
        assert_eq!(&*subject.relative("money").qualified(), ":.lab:money");
        assert_eq!(&*subject.relative(":.other:money").qualified(), ":.other:money");
        assert_eq!(&*Subject::parse("orders").relative("money").qualified(), "money");
    }

    #[test]
    fn reserved_names_and_control_characters_are_invalid() {
        assert!(is_valid("a b/c", false) && is_valid("", false) && is_valid(":.__GLOBAL:", true));
        assert!(!is_valid("a\nb", false) && !is_valid("__GLOBAL", true) && !is_valid(":.__GLOBAL:a", false));
    }
}
