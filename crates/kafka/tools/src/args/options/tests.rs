//! The options that joptsimple accepts, and its error messages.

use super::*;

const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-example",
    about: "An example.",
    json: false,
    flags: &[
        flag("list", ""),
        flag("describe", ""),
        value("topic", "name", ""),
        value("partitions", "number", ""),
        maybe_value("state", "states", "").only_with(&["list"]),
        flag("members", "").only_with(&["describe"]),
    ],
};

fn parse(words: &[&str]) -> Result<ParsedArgs, String> {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    SPEC.parse(&words).map_err(|exception| exception.to_string())
}

#[test]
fn values_follow_or_are_attached_and_one_dash_is_enough() {
    for words in [&["--topic", "a"][..], &["--topic=a"], &["-topic", "a"], &["-topic=a"]] {
        let opts = parse(words).unwrap();
        assert_eq!(opts.one("topic").unwrap(), Some("a"), "{words:?}");
    }
    assert_eq!(parse(&["--topic", "--list"]).unwrap().one("topic").unwrap(), Some("--list"));
    assert_eq!(parse(&["--topic="]).unwrap().one("topic").unwrap(), Some(""));
    assert!(parse(&["x", "--list=yes", "y"]).unwrap().has("list"));
    assert_eq!(parse(&["x", "--", "--list"]).unwrap().rest(), ["x", "--list"]);
}

#[test]
fn optional_value_is_taken_unless_it_looks_like_an_option() {
    let state = |words: &[&str]| parse(words).unwrap().one("state").unwrap().map(str::to_owned);
    assert_eq!(state(&["--list", "--state", "stable"]).as_deref(), Some("stable"));
    assert_eq!(state(&["--state", "--list"]), None);
    assert_eq!(state(&["--list", "--state"]), None);
    assert_eq!(state(&["--list", "--state=a,b"]).as_deref(), Some("a,b"));
}

#[test]
fn errors_match_joptsimple() {
    let message = |words: &[&str]| parse(words).unwrap_err();
    assert_eq!(message(&["--foo"]), "joptsimple.UnrecognizedOptionException: foo is not a recognized option");
    assert_eq!(message(&["--to"]), "joptsimple.UnrecognizedOptionException: to is not a recognized option");
    assert_eq!(message(&["-foo"]), "joptsimple.UnrecognizedOptionException: f is not a recognized option");
    assert_eq!(
        message(&["--topic"]),
        "joptsimple.OptionMissingRequiredArgumentException: Option topic requires an argument"
    );
    assert_eq!(
        message(&["--members"]),
        "joptsimple.UnavailableOptionException: Option(s) [members] are unavailable given other options on the command line"
    );
    let twice = parse(&["--topic", "a", "--topic", "b"]).unwrap().one("topic").unwrap_err();
    assert_eq!(twice.text(), "Found multiple arguments for option topic, but you asked for only one");
    let number = parse(&["--partitions", "x"]).unwrap().int("partitions").unwrap_err();
    assert_eq!(number.text(), "Cannot parse argument 'x' of option partitions");
}

#[test]
fn unknown_option_names_the_closest_known_one() {
    let closest = |word: &str| SPEC.parse(&[word.to_owned()]).unwrap_err().closest_option;
    assert_eq!([closest("--topics"), closest("--foo"), closest("--topic")], [Some("topic"), None, None]);
}

#[test]
fn distance_counts_edits() {
    assert_eq!(distance("topics", "topic"), 1);
    assert_eq!(distance("tpoic", "topic"), 2);
    assert_eq!(distance("", "ab"), 2);
}
