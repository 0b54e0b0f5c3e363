//! Refuses a few words in Rust sources that stand in for a precise term.

use super::files::Source;

const NAME_THE_ACTOR: &str = "name the actor, such as the client, the caller or the coordinator";

/// (word, what to write instead).
const REFUSED: [(&str, &str); 4] = [
    ("whoever", NAME_THE_ACTOR),
    ("somebody", NAME_THE_ACTOR),
    ("nobody", NAME_THE_ACTOR),
    ("anew", "write \"again\" or a verb such as rebuild or rejoin"),
];

/// Returns a message for every refused word in a comment, string or identifier. This file has to spell them and is exempt.
pub fn check(sources: &[Source]) -> Vec<String> {
    let mut refusals = Vec::new();
    for Source { path, text } in sources.iter().filter(|source| source.path.ends_with(".rs") && source.path != file!())
    {
        for (number, line) in (1..).zip(text.lines()) {
            for word in line.split(|c: char| !c.is_ascii_alphanumeric()) {
                if let Some((_, advice)) = REFUSED.iter().find(|(refused, _)| word.eq_ignore_ascii_case(refused)) {
                    refusals.push(format!("{path}:{number} has \"{word}\"; {advice}"));
                }
            }
        }
    }
    refusals
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_words_are_refused_in_rust_files_only() {
        let refusals = |path: &str, text: &str| check(&[Source { path: path.into(), text: text.into() }]);
        assert_eq!(refusals("a.rs", "\n/// Whoever asks."), [format!("a.rs:2 has \"Whoever\"; {NAME_THE_ACTOR}")]);
        assert_eq!(refusals("a.rs", r#"fn begins_anew() { warn!("somebody's or nobody's") }"#).len(), 3);
        assert!(refusals("a.rs", "// A new paneWidth.").is_empty());
        assert!(refusals("a.py", "# nobody").is_empty());
    }
}
