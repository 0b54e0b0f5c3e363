//! The syntax, the flags and the limits of `Pattern`.

use super::*;

/// Checks rows of a pattern, a text that it matches, and one that it does not match.
fn check(compile: fn(&str) -> Result<Pattern, PatternError>, rows: &[(&str, &str, &str)]) {
    for (text, matching, other) in rows {
        let pattern = compile(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!((pattern.is_match(matching), pattern.is_match(other)), (Ok(true), Ok(false)), "{text}");
    }
}

#[test]
fn constructs_of_java_have_their_meaning() {
    check(
        Pattern::whole,
        &[
            (r"a|ab", "ab", "abc"),
            (r"\Qa.b", "a.b", "axb"),
            (r"(?x) a b # comment", "ab", "a b"),
            (r"(?!__).*", "orders", "__consumer_offsets"),
            (r"(?<n>.)\k<n>\1", "aaa", "aab"),
            (r"a*+b", "aab", "aa"),
            (r"\x{1F600}\w\d", "😀a1", "😀é1"),
            (r"\h\<\>", " <>", "a"),
            (r"[+--]", ",", "."),
            (r"[a-z&&[^b]]", "a", "b"),
            (r"x--[a-z]", "x--a", "x-a"),
        ],
    );
}

#[test]
fn constructs_that_java_rejects_are_accepted() {
    let rows = [
        (r"(?P<n>.)(?P=n)\k'n'", "aaa", "aab"),
        (r"(?<größe_1>a)|(?<größe_1>b)", "b", "c"),
        (r"(a)(b)\k<1>\k<-1>", "abab", "abba"),
        (r"(?#one \) two)a(?#three)+", "aa", "b"),
        (r"(<)?a(?(1)>|!)", "<a>", "<a!"),
        (r"(?<open><)?a(?(<open>)>)", "a", "a>"),
        (r"(?(a)b|c|d)", "d", "ac"),
        (r"(a)?b(?(1))", "ab", "b"),
        (r"{[a-z]+}", "{id}", "id"),
        (r"\$\{a{2}{x}a{1,2,3}b{", "${aa{x}a{1,2,3}b{", "${aa"),
        (r"a{,2}", "aa", "aaa"),
        (r"a+?+b", "ab", "aab"),
        (r"a\Kb", "ab", "b"),
        (r"\u{e9}\U0001F600\U{41}", "é😀A", "e"),
        (r"\p{Greek}\p{Letter}\P{sc:Greek}[\p{Inherited}1]", "αéa1", "aéa1"),
        (r"[\w--\d]", "a", "1"),
        (r"[\b\A][]a][--/]", "\u{8}].", "b]."),
        (r"(?x)a [ ] b", "a b", "ab"),
    ];
    check(Pattern::whole, &rows);
    for (text, ..) in rows {
        assert!(Regex::new(text).is_err(), "{text}");
    }
}

#[test]
fn a_whole_pattern_must_have_balanced_parentheses() {
    assert!(Pattern::whole("a)|(b").is_err());
}

#[test]
fn posix_classes_and_set_operations_are_not_lists_of_characters() {
    check(
        Pattern::whole,
        &[
            (r"[[:alpha:]_]+", "xy_z", ":"),
            (r"[^[:digit:][:space:]]", "d", "1"),
            (r"[[:^xdigit:]]", "x", "f"),
            (r"(?i)[[:lower:]]", "Q", "1"),
            (r"[a-z--[aeiou]]", "b", "e"),
            (r"[a-c~~[b-d]]", "d", "b"),
        ],
    );
}

#[test]
fn invalid_patterns_are_refused() {
    for text in
        ["(", "a)", "[a", "*a", r"a\", r"\y", r"\p{Nothing}", "(?P<>a)", "(?P=n)", "(?#", r"\u{110000}", "a{2,1}"]
    {
        assert_eq!(Pattern::new(text).err(), Some(PatternError::Invalid), "{text}");
    }
}

#[test]
fn unicode_patterns_have_unicode_classes_and_a_strict_end() {
    check(
        Pattern::unicode,
        &[(r"^\w\d\s$", "é٣\u{a0}", "é٣"), (r"(?i)^é$", "É", "É\n"), (r"^a.b", "a\rb", "a\nb"), (r"\bé", " é", "aé")],
    );
}

#[test]
fn split_finds_the_parts_of_java() {
    let split = |pattern: &str, text| Pattern::new(pattern).unwrap().split(text).unwrap();
    assert_eq!(split(",+", ",a,,b,"), ["", "a", "b", ""]);
    assert_eq!(split("", "ab"), ["a", "b", ""]);
    assert_eq!(split(r"a\K,", "a,b,a,c"), ["a", "b,a", "c"]);
}

#[test]
fn nested_loops_are_matched_in_linear_time() {
    let pattern = Pattern::new(r"^(([a-z]*)*\s?)*$").unwrap();
    assert_eq!(pattern.is_match(&"a".repeat(1 << 20)), Ok(true));
    assert_eq!(pattern.is_match(&("a".repeat(1 << 20) + "!")), Ok(false));
}

#[test]
fn steps_memory_nesting_and_size_are_limited() {
    let is_match = |pattern: &str, text: &str| Pattern::new(pattern).unwrap().is_match(text);
    assert_eq!(is_match(r"^(a+)+\1b", &"a".repeat(60)), Err(Exceeded::Steps));
    assert_eq!(is_match(r"^(?=a)(a|b)*c", &"a".repeat(1 << 20)), Err(Exceeded::Memory));

    let nested = |depth: usize| "(a".repeat(depth) + &")+".repeat(depth);
    assert_eq!(is_match(&nested(64), &"a".repeat(64)), Ok(true));
    for text in [nested(100_000), "[".repeat(100_000), "(?(".repeat(100_000), r"\w".repeat(100_000)] {
        assert!(matches!(Pattern::unicode(&text), Err(PatternError::Unsupported(_))));
    }
}
