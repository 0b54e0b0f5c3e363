//! What the parsers of SQL and of types share: tokens, a cursor over them, and the choice between keyword and name.
//!
//! Spark reserves no word: `offset`, `end` and even `from` can be names. The rules of the grammar take a word for a keyword
//! wherever it can be one. If the text then has a syntax error, [`parse`] takes the last such word for a name, and tries
//! again.

mod lexer;
mod parser;

pub(crate) use lexer::{Kind, Token, tokens};
pub(crate) use parser::{Parsed, Parser};

use crate::PlanError;
use crate::limits::{SQL_RETRIES_MAX, SQL_RETRY_TOKENS_MAX};

/// The settings that change how text and plans are parsed. The default is Spark's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dialect {
    /// `"a"` is a name instead of a string.
    pub double_quoted_names: bool,
    /// A string in an expression is the text between its quotes, with its backslashes.
    pub keeps_escapes: bool,
    /// A name in backticks in a select list is a regular expression.
    pub regex_columns: bool,
    /// TIMESTAMP means TIMESTAMP_NTZ.
    pub timestamp_is_ntz: bool,
    /// Interval literals are calendar intervals.
    pub legacy_intervals: bool,
    /// INTERSECT binds no tighter than UNION.
    pub legacy_set_precedence: bool,
    /// JOIN binds tighter than the comma of FROM.
    pub join_precedes_comma: bool,
    /// `FROM stream t` reads `t` as a stream, as from Spark 4.1 on, instead of giving the table `stream` an alias.
    pub stream_is_keyword: bool,
    /// The aggregation of a DataFrame returns only its aggregates.
    pub omits_group_columns: bool,
    /// The plan comes from a program for a local Spark, whose `select` names some columns in another way than Spark Connect.
    pub is_of_local_program: bool,
    /// The text is a stored definition. Its query may have `TABLESAMPLE (10)`, types in column aliases, and repeated keys or
    /// bare words in options.
    pub is_stored: bool,
}

impl Dialect {
    /// The dialect of a permanent view or function, whose meaning must not depend on the client that reads it.
    pub(crate) fn for_stored_text(self) -> Self {
        Self { stream_is_keyword: false, is_stored: true, ..self }
    }
}

/// A form that is accepted although Spark's parser refuses it. docs/queries/sql.md lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leniency {
    /// `AS "a"`, `FROM 't'`.
    StringAsName,
    /// A name with letters beyond ASCII, without backticks.
    UnicodeName,
    /// `a IS NULL = b`, `a = NOT b`, `EXISTS (..) = b`.
    PredicateAsOperand,
    /// `[1, 2]`, `ARRAY[1, 2]`.
    ArrayInBrackets,
    /// `INT '1'`.
    TypedLiteral,
    /// `INTERVAL 5days`, `INTERVAL 1 QUARTER`.
    IntervalUnit,
    /// `lag(a IGNORE NULLS)`, `extract('year' FROM d)`, `trim(BOTH s)`, `safe_cast(a AS INT)`.
    CallSyntax,
    /// `(x) -> x + 1`.
    LambdaInParentheses,
    /// `@name`, `$name`.
    ParameterPrefix,
    /// `* EXCEPT a`, `GROUP BY ()`.
    Parentheses,
    /// `LIMIT 10, 5`, `OFFSET 10 ROWS`.
    LimitSyntax,
    /// `OFFSET 1 LIMIT 2`, `SORT BY a ORDER BY b`, `t AS u TABLESAMPLE (..)`.
    ClauseOrder,
    /// `PIVOT (..) AS p (a, b)`.
    PivotAlias,
    /// `SEED` for REPEATABLE, `VALUE` for VALUES, `a NOT NULL`.
    Synonym,
    /// `{d '2024-01-02'}`, `{fn abs(a)}`.
    OdbcEscape,
    /// A hint with any text and in any place, and a comment directly after a star.
    Hint,
    /// LATERAL with USING or NATURAL, NATURAL SEMI JOIN, any relation as the source of a MERGE.
    JoinForm,
    /// `UNION BY NAME`.
    UnionByName,
    /// `STRUCT<1 INT NULL>`, also in a schema's text.
    FieldSyntax,
    /// Databricks' `USE CATALOG c`.
    UseCatalog,
}

/// Applies `rule` to all of the tokens. Each attempt gets a new `state`.
pub(crate) fn parse<'a, S, T>(
    text: &'a str,
    mut tokens: Vec<Token<'a>>,
    dialect: Dialect,
    state: impl Fn() -> S,
    rule: impl Fn(&mut Parser<'a, S>) -> Parsed<T>,
) -> Parsed<T> {
    // The words that are taken for names, in the order of the text.
    let mut names: Vec<usize> = Vec::new();
    let mut furthest: Option<(usize, PlanError)> = None;
    let (mut retries, mut tokens_read) = (0, 0);
    loop {
        let mut parser = Parser::new(text, tokens, dialect, state());
        let error = match rule(&mut parser).and_then(|parsed| parser.expect_end().map(|()| parsed)) {
            Ok(parsed) => return parser.deferred.map_or(Ok(parsed), Err),
            Err(error @ PlanError::Syntax { .. }) => error,
            Err(error) => return Err(error),
        };

        let (at, error) = match furthest.take() {
            Some(earlier) if earlier.0 >= parser.reached() => earlier,
            _ => {
                retries = 0;
                (parser.reached(), error)
            }
        };
        (retries, tokens_read) = (retries + 1, tokens_read + parser.at);
        let may_retry = retries <= SQL_RETRIES_MAX && tokens_read <= SQL_RETRY_TOKENS_MAX;
        let Some(keyword) = parser.last_keyword.get().filter(|_| may_retry) else { return Err(error) };

        (tokens, furthest) = (parser.tokens, Some((at, error)));
        while let Some(later) = names.pop_if(|name| *name > keyword) {
            tokens[later].kind = Kind::Word;
        }
        tokens[keyword].kind = Kind::Name;
        names.push(keyword);
    }
}
