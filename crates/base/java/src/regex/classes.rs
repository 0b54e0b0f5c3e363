//! The named character classes of `java.util.regex`, defined in the syntax of `regex-syntax`.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::syntax::PatternError;

/// The case sensitivity that the flags `i` and `u` select.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    Sensitive,
    Ascii,
    Unicode,
}

const CASED: &str = r"\p{Lowercase}\p{Uppercase}\p{Lt}";

/// POSIX classes: the name, the ASCII class, and the class with the flag `U` or the prefix `Is`.
const POSIX: &[(&str, &str, &str)] = &[
    ("Alnum", "[:alnum:]", r"\p{Alphabetic}\d"),
    ("Alpha", "[:alpha:]", r"\p{Alphabetic}"),
    ("Blank", "[:blank:]", r"\p{Zs}\t"),
    ("Cntrl", "[:cntrl:]", r"\p{Cc}"),
    ("Digit", "[:digit:]", r"\d"),
    ("Graph", "[:graph:]", r"^\p{Z}\p{Cc}\p{Cn}"),
    ("Lower", "[:lower:]", r"\p{Lowercase}"),
    ("Print", "[:print:]", r"^\p{Zl}\p{Zp}\p{Cc}\p{Cn}"),
    ("Punct", "[:punct:]", r"\p{P}"),
    ("Space", "[:space:]", r"\s"),
    ("Upper", "[:upper:]", r"\p{Uppercase}"),
    ("XDigit", "[:xdigit:]", r"\d\p{Hex_Digit}"),
];

/// The binary properties that may follow `Is`. Their names are case-insensitive.
const BINARY: &[(&str, &str)] = &[
    ("Alphabetic", r"\p{Alphabetic}"),
    ("Assigned", r"\P{Cn}"),
    ("Control", r"\p{Cc}"),
    ("HexDigit", r"\d\p{Hex_Digit}"),
    ("Ideographic", r"\p{Ideographic}"),
    ("JoinControl", r"\p{Join_Control}"),
    ("Letter", r"\p{L}"),
    ("Lowercase", r"\p{Lowercase}"),
    ("NoncharacterCodePoint", r"\p{Noncharacter_Code_Point}"),
    ("Punctuation", r"\p{P}"),
    ("Titlecase", r"\p{Lt}"),
    ("Uppercase", r"\p{Uppercase}"),
    ("WhiteSpace", r"\s"),
    ("Word", r"\w"),
];

/// The other names that need no prefix, apart from the general categories.
const OTHERS: &[(&str, &str)] = &[
    ("ASCII", "[:ascii:]"),
    ("Cs", r"^\s\S"),
    ("L1", r"\x00-\xFF"),
    ("LC", r"\p{LC}"),
    ("LD", r"\p{L}\d"),
    ("all", r"\s\S"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaDefined", r"\P{Cn}"),
    ("javaDigit", r"\d"),
    ("javaISOControl", r"\p{Cc}"),
    ("javaIdeographic", r"\p{Ideographic}"),
    ("javaJavaIdentifierPart", r"\p{L}\p{Nl}\p{Sc}\p{Pc}\d\p{Mc}\p{Mn}\p{Cf}\x00-\x08\x0E-\x1B\x7F-\x9F"),
    ("javaJavaIdentifierStart", r"\p{L}\p{Nl}\p{Sc}\p{Pc}"),
    ("javaLetter", r"\p{L}"),
    ("javaLetterOrDigit", r"\p{L}\d"),
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaMirrored", r"\p{Bidi_Mirrored}"),
    ("javaSpaceChar", r"\p{Z}"),
    ("javaTitleCase", r"\p{Lt}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaWhitespace", r"\p{Z}\t-\r\x1C-\x1F--[\xA0\u2007\u202F]"),
];

/// The blocks of Unicode that are supported.
const BLOCKS: &[(&str, u32, u32)] = &[
    ("BasicLatin", 0x0000, 0x007F),
    ("Latin1Supplement", 0x0080, 0x00FF),
    ("LatinExtendedA", 0x0100, 0x017F),
    ("LatinExtendedB", 0x0180, 0x024F),
    ("CombiningDiacriticalMarks", 0x0300, 0x036F),
    ("Greek", 0x0370, 0x03FF),
    ("GreekAndCoptic", 0x0370, 0x03FF),
    ("Cyrillic", 0x0400, 0x04FF),
    ("Armenian", 0x0530, 0x058F),
    ("Hebrew", 0x0590, 0x05FF),
    ("Arabic", 0x0600, 0x06FF),
    ("Devanagari", 0x0900, 0x097F),
    ("Bengali", 0x0980, 0x09FF),
    ("Tamil", 0x0B80, 0x0BFF),
    ("Thai", 0x0E00, 0x0E7F),
    ("Georgian", 0x10A0, 0x10FF),
    ("HangulJamo", 0x1100, 0x11FF),
    ("LatinExtendedAdditional", 0x1E00, 0x1EFF),
    ("GeneralPunctuation", 0x2000, 0x206F),
    ("CurrencySymbols", 0x20A0, 0x20CF),
    ("MiscellaneousSymbols", 0x2600, 0x26FF),
    ("Dingbats", 0x2700, 0x27BF),
    ("CJKSymbolsAndPunctuation", 0x3000, 0x303F),
    ("Hiragana", 0x3040, 0x309F),
    ("Katakana", 0x30A0, 0x30FF),
    ("CJKUnifiedIdeographs", 0x4E00, 0x9FFF),
    ("HangulSyllables", 0xAC00, 0xD7AF),
    ("PrivateUseArea", 0xE000, 0xF8FF),
    ("HalfwidthAndFullwidthForms", 0xFF00, 0xFFEF),
    ("Specials", 0xFFF0, 0xFFFF),
    ("MiscellaneousSymbolsAndPictographs", 0x1F300, 0x1F5FF),
    ("Emoticons", 0x1F600, 0x1F64F),
    ("TransportAndMapSymbols", 0x1F680, 0x1F6FF),
    ("SupplementalSymbolsAndPictographs", 0x1F900, 0x1F9FF),
];

/// Parses the contents of a bracketed class with `regex-syntax`.
pub(super) fn class_of(members: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(&format!("[{members}]")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Class(Class::Bytes(class)) => class.to_unicode_class(),
        HirKind::Literal(literal) => Some(of_chars(std::str::from_utf8(&literal.0).ok()?)),
        _ => None,
    }
}

fn of_chars(chars: &str) -> ClassUnicode {
    ClassUnicode::new(chars.chars().map(|c| ClassUnicodeRange::new(c, c)))
}

pub(super) fn negated_if(is_negated: bool, mut class: ClassUnicode) -> ClassUnicode {
    if is_negated {
        class.negate();
    }
    class
}

/// The characters that end a line.
pub(super) fn line_terminators(is_unix: bool) -> &'static str {
    if is_unix { "\n" } else { "\n\r\u{85}\u{2028}\u{2029}" }
}

pub(super) fn dot(matches_all: bool, is_unix: bool) -> ClassUnicode {
    negated_if(true, of_chars(if matches_all { "" } else { line_terminators(is_unix) }))
}

/// The characters in a range of code points, in all cases that `case` allows. Surrogates are excluded.
pub(super) fn range(first: u32, last: u32, case: Case) -> ClassUnicode {
    let (first, last) = (char::from_u32(first).unwrap_or('\u{E000}'), char::from_u32(last).unwrap_or('\u{D7FF}'));
    let mut class = ClassUnicode::new((first <= last).then(|| ClassUnicodeRange::new(first, last)));
    match case {
        Case::Sensitive => {}
        Case::Ascii => {
            let letters = (first..=last.min('z')).filter(char::is_ascii_alphabetic);
            class.union(&of_chars(&letters.map(|c| char::from(c as u8 ^ 0x20)).collect::<String>()));
        }
        Case::Unicode => class.case_fold_simple(),
    }
    class
}

/// The predefined classes, such as `\d` and `\D`.
pub(super) fn predefined(letter: char, is_unicode: bool) -> Option<ClassUnicode> {
    let members = match (letter.to_ascii_lowercase(), is_unicode) {
        ('d', false) => "[:digit:]",
        ('d', true) => r"\d",
        ('w', false) => "[:word:]",
        ('w', true) => r"\w",
        ('s', false) => "[:space:]",
        ('s', true) => r"\s",
        ('h', _) => r" \t\xA0\u1680\u180E\u2000-\u200A\u202F\u205F\u3000",
        ('v', _) => r"\n-\r\x85\u2028\u2029",
        _ => return None,
    };
    Some(negated_if(letter.is_ascii_uppercase(), class_of(members)?))
}

/// `\p{name}`.
pub(super) fn property(name: &str, ignores_case: bool, is_unicode: bool) -> Result<ClassUnicode, PatternError> {
    let members = if let Some((key, value)) = name.split_once('=') {
        match key.to_ascii_lowercase().as_str() {
            "sc" | "script" => script(value),
            "gc" | "general_category" => unprefixed(value),
            "blk" | "block" => return block(value),
            _ => None,
        }
    } else if let Some(name) = name.strip_prefix("In") {
        return block(name);
    } else if let Some(name) = name.strip_prefix("Is") {
        let binary = BINARY.iter().find(|(known, _)| known.eq_ignore_ascii_case(&name.replace('_', "")));
        let binary = binary.map(|(_, members)| (*members).to_owned());
        binary.or_else(|| unicode_posix(name)).or_else(|| unprefixed(name)).or_else(|| script(name))
    } else {
        unicode_posix(name).filter(|_| is_unicode).or_else(|| unprefixed(name))
    };

    let members = match members.as_deref().ok_or(PatternError::Invalid)? {
        "[:lower:]" | "[:upper:]" if ignores_case => "[:alpha:]",
        r"\p{gc=Ll}" | r"\p{gc=Lu}" | r"\p{gc=Lt}" if ignores_case => r"\p{LC}",
        r"\p{Lowercase}" | r"\p{Uppercase}" | r"\p{Lt}" if ignores_case => CASED,
        members => members,
    };
    class_of(members).ok_or(PatternError::Invalid)
}

fn unicode_posix(name: &str) -> Option<String> {
    POSIX.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name)).map(|(.., unicode)| (*unicode).to_owned())
}

fn unprefixed(name: &str) -> Option<String> {
    let mut named = POSIX.iter().map(|(name, ascii, _)| (*name, *ascii)).chain(OTHERS.iter().copied());
    match (named.find(|(known, _)| *known == name), name.as_bytes()) {
        (Some((_, members)), _) => Some(members.to_owned()),
        (None, [b'A'..=b'Z'] | [b'A'..=b'Z', b'a'..=b'z']) => Some(format!(r"\p{{gc={name}}}")),
        _ => None,
    }
}

fn script(name: &str) -> Option<String> {
    name.chars().all(|c| c.is_ascii_alphabetic() || c == '_').then(|| format!(r"\p{{sc={name}}}"))
}

fn block(name: &str) -> Result<ClassUnicode, PatternError> {
    let letters = name.replace([' ', '_', '-'], "");
    match BLOCKS.iter().find(|(known, ..)| known.eq_ignore_ascii_case(&letters)) {
        Some((_, first, last)) => Ok(range(*first, *last, Case::Sensitive)),
        None if letters.is_empty() || !letters.chars().all(|c| c.is_ascii_alphanumeric()) => Err(PatternError::Invalid),
        None => Err(PatternError::Unsupported(format!("the Unicode block {name}"))),
    }
}
