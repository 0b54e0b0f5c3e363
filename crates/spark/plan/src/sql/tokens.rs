//! The expression syntax that sqlparser parses differently from Spark: escapes, calls with keywords, intervals.

use sqlparser::{
    ast::{DateTimeField, Expr, Ident, Interval, Value},
    keywords::Keyword,
    parser::Parser,
    tokenizer::{Token, TokenWithSpan},
};

use super::keywords::keyword;

/// Decodes the escapes in strings and quoted names. A raw string, with the prefix `r`, has none.
pub(super) fn unescaped(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for mut token in tokens {
        let is_raw = out.last().is_some_and(|last| is_word(&last.token, "r"));
        match &mut token.token {
            Token::SingleQuotedString(_) | Token::DoubleQuotedString(_) if is_raw => drop(out.pop()),
            Token::SingleQuotedString(text) => *text = unescape(text, '\''),
            Token::DoubleQuotedString(text) => *text = unescape(text, '"'),
            Token::Word(word) if word.quote_style.is_some() => word.value = word.value.replace("``", "`"),
            _ => {}
        }
        out.push(token);
    }
    out
}

pub(super) fn is_word(token: &Token, text: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(text))
}

fn unescape(mut text: &str, quote: char) -> String {
    // Collect UTF-16 units, because two escapes can form a surrogate pair.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    while let Some((before, rest)) = text.split_once(['\\', quote]) {
        units.extend(before.encode_utf16());
        let first = rest.chars().next().unwrap_or('\\');

        let number =
            |from: usize, to: usize, radix: u32| Some((u32::from_str_radix(rest.get(from..to)?, radix).ok()?, to));
        let (code, length) = match first {
            'u' => number(1, 5, 16),
            'U' => number(1, 9, 16),
            '0' => number(0, 3, 8).or(Some((0, 1))),
            '1' => number(0, 3, 8),
            'b' => Some((8, 1)),
            't' => Some((9, 1)),
            'n' => Some((10, 1)),
            'r' => Some((13, 1)),
            'Z' => Some((26, 1)),
            // These keep their backslash for LIKE.
            '%' | '_' => Some(('\\'.into(), 0)),
            _ => None,
        }
        .unwrap_or((first.into(), first.len_utf8()));

        match char::from_u32(code) {
            Some(c) => units.extend_from_slice(c.encode_utf16(&mut [0; 2])),
            None => units.push(code as u16),
        }
        text = rest.get(length..).unwrap_or("");
    }
    String::from_utf16_lossy(&units) + text
}

/// Rewrites `substring(s FROM 1 FOR 2)`, `trim(LEADING 'x' FROM s)` and similar calls to ordinary argument lists.
pub(super) fn plain_calls(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    use Keyword as K;
    let blank = Token::Whitespace(sqlparser::tokenizer::Whitespace::Space);
    // For each open parenthesis, the keyword before it and that keyword's index.
    let (mut open, mut last) = (Vec::new(), 0);

    for i in 0..tokens.len() {
        let (before, is_first) = (keyword(&tokens[last].token), tokens[last].token == Token::LParen);
        let (function, at) = open.last().copied().unwrap_or((K::NoKeyword, 0));
        match (function, keyword(&tokens[i].token), &tokens[i].token) {
            (_, _, Token::LParen) => {
                open.push((before, last));
                if let (
                    K::CEIL | K::FLOOR | K::TRIM | K::OVERLAY | K::SUBSTR | K::SUBSTRING | K::POSITION | K::EXTRACT,
                    Token::Word(word),
                ) = (before, &mut tokens[last].token)
                {
                    word.keyword = K::NoKeyword;
                }
            }
            (_, _, Token::RParen) => {
                open.pop();
            }
            (_, _, Token::SingleQuotedString(_)) if is_word(&tokens[last].token, "timestamp_ltz") => {
                tokens[last].token = Token::make_keyword("TIMESTAMP")
            }
            (_, K::SOME, _) if matches!(before, K::LIKE | K::ILIKE) => tokens[i].token = Token::make_keyword("ANY"),
            (K::TRIM, side @ (K::BOTH | K::LEADING | K::TRAILING | K::FROM), _) if is_first => {
                if matches!(side, K::LEADING | K::TRAILING) {
                    tokens[at].token = Token::make_word(if side == K::LEADING { "ltrim" } else { "rtrim" }, None);
                }
                tokens[i].token = blank.clone();
            }
            (K::EXTRACT, _, Token::Word(field)) if is_first => {
                tokens[i].token = Token::SingleQuotedString(field.value.clone())
            }
            (K::TRIM | K::OVERLAY | K::SUBSTR | K::SUBSTRING | K::EXTRACT, K::FROM | K::FOR | K::PLACING, _)
            | (K::POSITION, K::IN, _)
                if !matches!(before, K::DISTINCT | K::NOT) && !is_first =>
            {
                if matches!(function, K::SUBSTR | K::POSITION)
                    && let Token::Word(word) = &mut tokens[at].token
                {
                    word.value = if function == K::SUBSTR { "substring" } else { "locate" }.to_owned();
                }
                tokens[i].token = Token::Comma;
            }
            _ => {}
        }

        if !matches!(tokens[i].token, Token::Whitespace(_)) {
            last = i;
        }
    }
    tokens
}

/// Returns the signed number or string that is `at` tokens ahead, and the lookahead index after it.
fn amount(parser: &Parser, at: usize) -> Option<(String, usize)> {
    let sign = &parser.peek_nth_token_ref(at).token;
    let at = at + usize::from(matches!(sign, Token::Minus | Token::Plus));
    let (Token::Number(text, _) | Token::SingleQuotedString(text) | Token::DoubleQuotedString(text)) =
        &parser.peek_nth_token_ref(at).token
    else {
        return None;
    };
    let negated = || text.strip_prefix('-').map_or_else(|| format!("-{text}"), str::to_owned);
    Some((if sign == &Token::Minus { negated() } else { text.clone() }, at + 1))
}

fn unit(parser: &Parser, at: usize) -> Option<String> {
    const UNITS: [&str; 10] =
        ["year", "quarter", "month", "week", "day", "hour", "minute", "second", "millisecond", "microsecond"];
    let Token::Word(word) = &parser.peek_nth_token_ref(at).token else { return None };
    Some(word.value.to_ascii_lowercase().trim_end_matches('s').to_owned()).filter(|unit| UNITS.contains(&unit.as_str()))
}

/// Parses `INTERVAL 1 DAY -2 HOURS`, `INTERVAL '1 day'` or `INTERVAL '1 02' DAY TO HOUR`. Only the last form sets the
/// leading and last fields.
pub(super) fn interval(parser: &mut Parser) -> Option<Expr> {
    if !is_word(&parser.peek_token_ref().token, "interval") {
        return None;
    }

    let ((mut text, mut end), mut fields) = (amount(parser, 1)?, None);
    if let Some(first) = unit(parser, end) {
        if is_word(&parser.peek_nth_token_ref(end + 1).token, "to") {
            fields = Some([first, unit(parser, end + 2)?].map(|unit| DateTimeField::Custom(Ident::new(unit))).into());
            end += 3;
        } else {
            (text, end) = (format!("{text} {first}"), end + 1);
            while let Some((amount, at)) = amount(parser, end)
                && let Some(unit) = unit(parser, at)
            {
                (text, end) = (format!("{text} {amount} {unit}"), at + 1);
            }
        }
    } else if matches!(parser.peek_nth_token_ref(end - 1).token, Token::Number(..)) {
        // `interval - 1` is arithmetic on a column.
        return None;
    }

    (0..end).for_each(|_| parser.advance_token());
    let (leading_field, last_field) = Option::<(_, _)>::unzip(fields);
    let value = Box::new(Expr::value(Value::SingleQuotedString(text)));
    Some(Expr::Interval(Interval {
        value,
        leading_field,
        last_field,
        leading_precision: None,
        fractional_seconds_precision: None,
    }))
}
