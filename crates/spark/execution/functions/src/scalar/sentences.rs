//! `sentences`: divides a text into sentences and words where Java's `BreakIterator` does.

use std::sync::{Arc, LazyLock};

use andiron_values::SparkError;
use andiron_values::number::decimal_digit;
use arrow::array::{ArrayBuilder as _, ArrayRef, StringViewBuilder};

use super::regex::Patterns;
use super::table::{ArrayResult, Call, ListOffsets, element_of, text};

/// Accents and invisible characters, which belong to the character before them.
const MARKS: &str = r"\p{Mn}\p{Me}\p{Cf}";

/// Matches the end of a sentence. After a period it also matches the start of the next one, as its first or second group.
static SENTENCE_END: LazyLock<String> = LazyLock::new(|| {
    let space = r"\t\n\f\r\u2028\p{Zs}";
    let (period, exclamation, danda) = (r".\uff0e", r"!?\u3002\uff01\uff1f", r"\u0964\u0965");
    let closing = r#"\p{Pe}\p{Pf}"'"#;
    let opening = format!(r"[^\p{{L}}\p{{N}}\p{{Pe}}\p{{Pf}},\u2029{space}{period}{exclamation}{MARKS}][{MARKS}]*");
    let spaces = format!("[{space}{MARKS}]*");
    let periods = format!("[{period}][{period}{closing}{MARKS}]*");
    let alternatives = [
        r"\u2029".to_owned(),
        format!("[{danda}]{spaces}"),
        format!(r"[{exclamation}][{exclamation}{period}{closing}{MARKS}]*{spaces}\u2029?"),
        // A period before a small letter or a digit may belong to an abbreviation or a number.
        format!(r"{periods}[{space}]{spaces}([\p{{Lu}}\p{{Lt}}\p{{Lm}}\p{{Lo}}])"),
        format!(r"{periods}(?:{spaces}((?:{opening})+\p{{L}})|[{space}]{{2,}})"),
    ];
    alternatives.join("|")
});

/// Matches a word, a number, or a mixture such as `3rd-rate`. Japanese has no spaces, so its words end where the script changes.
static WORD: LazyLock<String> = LazyLock::new(|| {
    let kanji = r"\u3005\u4e00-\u9fa5\uf900-\ufa2d";
    let (katakana, hiragana) = (r"\u30a1-\u30fa\u30fd\u30fe", r"\u3041-\u3094\u309d\u309e");
    let kana_marks = r"\u3099-\u309c\u30fb\u30fc";
    let letters = format!(r"(?:[\p{{L}}\p{{Mc}}&&[^{kanji}{katakana}{hiragana}{kana_marks}]][{MARKS}]*)+");
    let digits = format!(r"(?:\p{{N}}[{MARKS}]*)+");
    let word = format!(r#"{letters}(?:[\p{{Pd}}\p{{Pc}}\u2027"'.]{letters})*[\u0964\u0965]?"#);
    let number = format!(r#"{digits}(?:["',.\u066b]{digits})*"#);
    let (prefix, suffix) = (r"[\p{Sc}#.&&[^\u00a2]]", r"[%&\u00a2\u066a\u2030\u2031]");
    let alternatives = [
        format!("(?:{word}|{prefix}|{number}{word})(?:{number}{word})*(?:{number}{suffix}?)?"),
        format!("{number}{suffix}?"),
        format!("[{kana_marks}]*[{hiragana}][{hiragana}{kana_marks}]*"),
        format!("[{katakana}{kana_marks}]+"),
        format!("[{kanji}]+"),
    ];
    alternatives.join("|")
});

pub(super) fn sentences(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let mut patterns = call.prepared.lease::<Patterns>();
    let mut words = StringViewBuilder::new();
    let (mut inner, mut outer) = (ListOffsets::new(), ListOffsets::new());
    let mut sentence_count = 0;

    for value in &text(&args[0])? {
        let mut rest = value.unwrap_or_default();
        while !rest.is_empty() {
            let (sentence, after) = rest.split_at(sentence_length(&mut patterns, rest)?);
            append_words(&mut patterns, sentence, &mut words)?;
            inner.end(words.len(), true)?;
            sentence_count += 1;
            rest = after;
        }
        outer.end(sentence_count, value.is_some())?;
    }

    let inner = inner.finish(Arc::new(words.finish()), &element_of(call.returns))?;
    outer.finish(inner, call.returns)
}

/// The bytes of the first sentence of a text.
fn sentence_length(patterns: &mut Patterns, text: &str) -> Result<usize, SparkError> {
    let mut length = text.len();
    patterns.get("sentences", &SENTENCE_END)?.each_match(text, true, |found| {
        length = found.range().end - found.group(1).len() - found.group(2).len();
        Ok(false)
    })?;
    Ok(length)
}

/// Spark keeps a word only if its first UTF-16 unit is a letter or a digit, so it drops amounts such as `$5`.
fn append_words(patterns: &mut Patterns, sentence: &str, words: &mut StringViewBuilder) -> Result<(), SparkError> {
    let is_kept = |first: char| first.len_utf16() == 1 && (first.is_alphabetic() || decimal_digit(first).is_some());
    patterns.get("sentences", &WORD)?.each_match(sentence, false, |found| {
        let word = &sentence[found.range()];
        if word.starts_with(is_kept) {
            words.append_value(word);
        }
        Ok(true)
    })
}
