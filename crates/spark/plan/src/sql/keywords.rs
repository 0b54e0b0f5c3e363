//! Keywords as names. Spark reserves no word: `offset`, `end` and even `from` can be column names, or aliases without
//! AS. sqlparser commits to a keyword as soon as it sees one. A keyword without its continuation therefore becomes a
//! plain word before parsing, and the dialect treats the others as names where an operand or an alias is expected.

use sqlparser::{
    ast::{Expr, Ident},
    keywords::Keyword as K,
    parser::Parser,
    tokenizer::{Token, TokenWithSpan, Word},
};

/// The keywords that begin a clause after a select list or a table.
const CLAUSES: &[K] = &[
    K::CLUSTER,
    K::DISTRIBUTE,
    K::EXCEPT,
    K::FROM,
    K::GROUP,
    K::HAVING,
    K::INTERSECT,
    K::LATERAL,
    K::LIMIT,
    K::MINUS,
    K::OFFSET,
    K::ORDER,
    K::QUALIFY,
    K::SORT,
    K::UNION,
    K::WHERE,
    K::WINDOW,
];

/// The other keywords that can follow a table.
const AFTER_TABLE: &[K] = &[K::FETCH, K::FOR, K::PIVOT, K::SET, K::TABLESAMPLE, K::UNPIVOT, K::WITH];

/// The keywords that can follow an operand.
const INFIXES: &[K] = &[
    K::AND,
    K::AS,
    K::BETWEEN,
    K::DIV,
    K::ELSE,
    K::ILIKE,
    K::IN,
    K::IS,
    K::JOIN,
    K::LIKE,
    K::ON,
    K::OR,
    K::REGEXP,
    K::RLIKE,
    K::THEN,
    K::WHEN,
];

/// The words that Spark never accepts as a table alias.
const NO_TABLE_ALIAS: &str =
    "anti cross except full inner intersect join lateral left minus natural on right semi union using";

pub(super) fn keyword(token: &Token) -> K {
    if let Token::Word(word) = token { word.keyword } else { K::NoKeyword }
}

/// Turns keywords into plain words where the following tokens show that they are names.
pub(super) fn with_names(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut words: Vec<&mut Token> = tokens
        .iter_mut()
        .map(|token| &mut token.token)
        .filter(|token| !matches!(token, Token::Whitespace(_)))
        .collect();
    // Spark would parse the WHERE of `DELETE FROM t WHERE` as an alias and delete all rows. Keep it a syntax error.
    let changes_rows = words.first().is_some_and(|first| matches!(keyword(first), K::DELETE | K::UPDATE));

    // Go backwards, so that the following words are already classified.
    for at in (0..words.len()).rev() {
        let token_at = |at: usize| words.get(at).map_or(&Token::EOF, |token| &**token);
        let current = keyword(token_at(at));
        if current != K::NoKeyword
            && is_name(token_at(at.wrapping_sub(1)), current, token_at(at + 1), token_at(at + 2))
            && !(changes_rows && current == K::WHERE && matches!(token_at(at + 1), Token::EOF | Token::SemiColon))
            && let Token::Word(word) = &mut *words[at]
        {
            // sqlparser looks for FROM in a select list by its text.
            word.quote_style = (current == K::FROM).then_some('`');
            word.keyword = K::NoKeyword;
        }
    }
    tokens
}

fn is_name(before: &Token, word: K, next: &Token, after_next: &Token) -> bool {
    let is_qualifier = *next == Token::Period && !matches!(word, K::END | K::NULL | K::TRUE | K::FALSE);
    if is_qualifier || *before == Token::Period || *next == Token::Arrow {
        return true;
    }

    let lacks_operand = follows_operand(next) || continues_operand(next, after_next);
    match word {
        // Keywords of other dialects.
        K::MATCH | K::MEMBER | K::OPERATOR | K::OVERLAPS | K::RETURNING | K::SIMILAR | K::TOP | K::XOR => true,
        K::CLUSTER | K::DISTRIBUTE | K::GROUP | K::ORDER | K::SORT => {
            keyword(next) != K::BY && keyword(before) != K::WITHIN
        }
        K::IGNORE | K::RESPECT => keyword(next) != K::NULLS,
        K::ANY | K::FILTER | K::PIVOT | K::SOME | K::TABLESAMPLE => *next != Token::LParen,
        K::CUBE | K::ROLLUP => *next != Token::LParen && keyword(before) != K::WITH,
        K::TABLE => matches!(keyword(before), K::FROM | K::JOIN) && *next != Token::LParen,
        K::ALL | K::DISTINCT if keyword(before) == K::SELECT => lacks_operand,
        K::ALL => lacks_operand && !matches!(keyword(before), K::BY | K::LIMIT),
        K::BOTH | K::DISTINCT | K::LEADING | K::PLACING | K::SELECT | K::TRAILING => follows_operand(next),
        K::NOT => {
            lacks_operand && !matches!(keyword(next), K::BETWEEN | K::ILIKE | K::IN | K::LIKE | K::REGEXP | K::RLIKE)
        }
        K::COLLATE | K::ESCAPE | K::OVER => lacks_operand,
        _ => lacks_operand && [CLAUSES, AFTER_TABLE, INFIXES].iter().any(|words| words.contains(&word)),
    }
}

/// Whether a token is punctuation or an operator that can only come after an operand.
fn follows_operand(token: &Token) -> bool {
    use Token as T;
    let ends = matches!(token, T::EOF | T::SemiColon | T::Comma | T::RParen | T::RBracket);
    let compares = matches!(token, T::Eq | T::DoubleEq | T::Neq | T::Lt | T::LtEq | T::Gt | T::GtEq | T::Spaceship);
    let computes = matches!(token, T::Div | T::Mod | T::StringConcat | T::Ampersand | T::Pipe | T::Caret);
    ends || compares || computes || *token == T::DoubleColon
}

/// Whether a token is a keyword that comes after an operand, and cannot be an operand itself.
fn continues_operand(token: &Token, next: &Token) -> bool {
    let may_be_operand = matches!(next, Token::Plus | Token::Minus | Token::Mul | Token::LBracket)
        || keyword(next) == K::END
        || (keyword(next) == K::NOT && keyword(token) != K::IS);
    match keyword(token) {
        // These are common names. As keywords they are nearly always followed by a literal.
        K::LIMIT | K::OFFSET => matches!(next, Token::Number(..)),
        K::LATERAL => keyword(next) == K::VIEW,
        K::WINDOW => false,
        word => !may_be_operand && (CLAUSES.contains(&word) || INFIXES.contains(&word)),
    }
}

/// Whether a word after an item of a select list is its alias.
pub(super) fn is_column_alias(word: K) -> bool {
    !CLAUSES.contains(&word)
}

/// Whether a word after a table is its alias.
pub(super) fn is_table_alias(word: &Word) -> bool {
    let is_forbidden = NO_TABLE_ALIAS.split(' ').any(|known| word.value.eq_ignore_ascii_case(known));
    word.quote_style.is_some()
        || !(is_forbidden || CLAUSES.contains(&word.keyword) || AFTER_TABLE.contains(&word.keyword))
}

/// Parses a keyword in operand position as a column name, unless it begins a literal, a call, CASE or a negation.
pub(super) fn column_name(parser: &mut Parser) -> Option<Expr> {
    let [first, next, after_next] = parser.peek_tokens_ref();
    let Token::Word(word) = &first.token else { return None };
    let begins_more = matches!(word.keyword, K::NoKeyword | K::NULL | K::TRUE | K::FALSE | K::CASE | K::NOT)
        || matches!(next.token, Token::LParen | Token::SingleQuotedString(_) | Token::DoubleQuotedString(_))
        || (word.keyword == K::ARRAY && next.token == Token::LBracket);
    // `SELECT a, FROM t` stays a syntax error.
    let is_clause = word.keyword == K::FROM
        && matches!(next.token, Token::Word(_))
        && after_next.token != Token::Comma
        && keyword(&after_next.token) != K::FROM;
    if begins_more || is_clause {
        return None;
    }

    let name = Ident { quote_style: (word.keyword == K::FROM).then_some('`'), ..word.to_ident(first.span) };
    parser.advance_token();
    Some(Expr::Identifier(name))
}
