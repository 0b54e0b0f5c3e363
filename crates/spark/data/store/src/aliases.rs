//! Aliases for the keys that `object_store` refuses or changes: those with a control character, with `//`, or with a
//! final slash, as the marker of a directory has. Listings return the alias, and a request for it reaches the key.
//!
//! An alias has a noncharacter, which Unicode reserves for internal use, in place of each such part.

pub(crate) mod http;

use std::borrow::Cow;

/// Stands for the name between two slashes or after the last. It is hidden, because Hadoop lists nothing below it.
pub(crate) const EMPTY_NAME: &str = ".\u{1FFFF}";

/// Each control character with its substitute.
fn substitutes() -> impl Iterator<Item = (char, char)> {
    ('\0'..' ').zip('\u{FDD0}'..='\u{FDEF}').chain([('\u{7F}', '\u{1FFFE}')])
}

/// None if a name is `.` or `..`: no URL leads to such an object.
fn alias(key: &str) -> Option<String> {
    let substitute = |c: char| substitutes().find(|(control, _)| *control == c).map_or(c, |(_, substitute)| substitute);
    let names = key.split('/').map(|name| match name {
        "." | ".." => None,
        "" => Some(Cow::Borrowed(EMPTY_NAME)),
        _ if name.contains(|c: char| c.is_ascii_control()) => Some(name.chars().map(substitute).collect()),
        _ => Some(Cow::Borrowed(name)),
    });
    Some(names.collect::<Option<Vec<_>>>()?.join("/"))
}

/// The key under which a listed object is stored, or the same for a part of a key.
pub fn unaliased(key: &str) -> Cow<'_, str> {
    if key.is_ascii() {
        return Cow::Borrowed(key);
    }
    let original = |c: char| substitutes().find(|(_, substitute)| *substitute == c).map_or(c, |(control, _)| control);
    key.replace(EMPTY_NAME, "").chars().map(original).collect()
}

/// Whether a listed key is no file, but says that its parent directory exists.
pub fn is_directory_marker(key: impl AsRef<std::path::Path>) -> bool {
    key.as_ref().ends_with(EMPTY_NAME)
}

pub(crate) fn is_alias(key: &str) -> bool {
    unaliased(key) != key
}

#[cfg(test)]
mod tests {
    use object_store::path::Path;

    use super::*;

    #[test]
    fn an_alias_is_a_valid_path_and_leads_back_to_its_key() {
        let controls: String = ('\0'..' ').chain(['\u{7F}']).collect();
        for key in ["a/", "a//b", "/a", "a///", "ä/\t", &controls] {
            let alias = alias(key).unwrap();
            assert_eq!(Path::parse(&alias).unwrap().as_ref(), alias);
            assert!(is_alias(&alias) && unaliased(&alias) == key, "{key:?}");
        }
        for key in ["a/b", "ä/%09", ".a/..b/..."] {
            assert!(alias(key).unwrap() == key && !is_alias(key));
        }
        assert_eq!([alias("a/./b"), alias("a/..")], [None, None]);
    }
}
