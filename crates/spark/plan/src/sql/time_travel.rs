//! `VERSION AS OF` and `TIMESTAMP AS OF` after the name of a table. sqlparser reads them only together with forms that take
//! `changes` and `at` for keywords, so they reach it as arguments of the table.

use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, TableFunctionArgs};
use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Begins the first argument, the name of the reader's option. The second is its value.
const MARK: char = '\u{1}';

/// The tokens with `[FOR] VERSION AS OF 1` and its likes as arguments.
pub(super) fn as_arguments(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for token in tokens {
        let found = match &token.token {
            Token::Number(value, _) | Token::SingleQuotedString(value) | Token::DoubleQuotedString(value) => {
                clause_at_end(&out).map(|(start, option)| (start, option, value.clone()))
            }
            _ => None,
        };
        let Some((start, option, value)) = found else {
            out.push(token);
            continue;
        };

        let (name, value) = (Token::make_word(&format!("{MARK}{option}"), Some('`')), Token::SingleQuotedString(value));
        out.truncate(start);
        let arguments = [Token::LParen, name, Token::Comma, value, Token::RParen];
        out.extend(arguments.map(|new| TokenWithSpan { token: new, span: token.span }));
    }
    out
}

/// Where a clause begins that lacks only its literal, and the option that it stands for.
fn clause_at_end(tokens: &[TokenWithSpan]) -> Option<(usize, &'static str)> {
    let words = tokens.iter().enumerate().rev().filter(|(_, token)| !matches!(token.token, Token::Whitespace(_)));
    let mut words = words
        .map_while(|(at, token)| match &token.token {
            Token::Word(word) if word.quote_style.is_none() => Some((at, word)),
            _ => None,
        })
        .peekable();

    words.next_if(|(_, word)| matches!(word.keyword, K::TIMESTAMP | K::DATE));
    words.next_if(|(_, word)| word.keyword == K::OF)?;
    words.next_if(|(_, word)| word.keyword == K::AS)?;
    let (start, kind) = words.next()?;
    let option = match kind.value.to_ascii_uppercase().as_str() {
        "VERSION" | "SYSTEM_VERSION" => "versionAsOf",
        "TIMESTAMP" | "SYSTEM_TIME" => "timestampAsOf",
        _ => return None,
    };
    Some((words.next_if(|(_, word)| word.keyword == K::FOR).map_or(start, |(at, _)| at), option))
}

/// The reader's option, if the arguments of a table come from [`as_arguments`].
pub(super) fn option(arguments: &TableFunctionArgs) -> Option<(String, String)> {
    use {FunctionArg::Unnamed, FunctionArgExpr::Expr as Of};
    let [Unnamed(Of(Expr::Identifier(name))), Unnamed(Of(Expr::Value(value)))] = arguments.args.as_slice() else {
        return None;
    };
    Some((name.value.strip_prefix(MARK)?.to_owned(), value.value.clone().into_string()?))
}
