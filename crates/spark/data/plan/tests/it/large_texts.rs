//! Each construct that nests or repeats, whole and damaged. The parser must keep within the stack of an ordinary thread, and
//! take a time in proportion to the text. `REPETITIONS` sets the largest size.

use std::time::Duration;

use andiron_plan::PlanError;
use andiron_plan::limits::PLAN_DEPTH_MAX;
use andiron_plan::sql::{Parameters, statement};

/// What stands between braces is repeated, and `#` in it is the number of the repetition. Each repetition adds a level.
const DEEP: &str = "\
SELECT {(}1{)}
SELECT {(1, }1{)}
SELECT {(}1{, 1)}
SELECT {((SELECT }1{) + 1)}
SELECT {(}(SELECT 1){ + 1)}
SELECT {- }a
SELECT {NOT }a
SELECT {a = NOT }a
SELECT a{ + a}
SELECT a{ IS NULL}
SELECT a{[0]}
SELECT f(){.a}
SELECT a{::INT}
SELECT a{ COLLATE UTF8_BINARY}
SELECT {a[}0{]}
SELECT {ARRAY[}0{]}
SELECT {[}0{]}
SELECT {f(}a{)}
SELECT {f(a => }a{)}
SELECT f({x# -> }a)
SELECT f((x, y{, x#}) -> g(x{, a#}))
SELECT {f((x, y) -> }a{)}
SELECT {CAST(}a{ AS INT)}
SELECT {STRUCT(}a{ b)}
SELECT {SUBSTRING(}a{ FROM 1)}
SELECT {TRIM(BOTH }a{ FROM b)}
SELECT {POSITION(}a{ IN b)}
SELECT {EXTRACT(YEAR FROM }a{)}
SELECT {CASE WHEN a THEN }1{ END}
SELECT {CASE }a{ WHEN 1 THEN 2 END}
SELECT {a IN (}1{)}
SELECT {a IN (SELECT }1{)}
SELECT {a BETWEEN (}1{) AND 2}
SELECT {(}a{ LIKE ANY ('b'))}
SELECT {EXISTS (SELECT }1{)}
SELECT {f(a) FILTER (WHERE }a{)}
SELECT {f(a) OVER (ORDER BY }a{)}
SELECT {f(a) OVER (ROWS }1{ PRECEDING)}
SELECT {f(a) WITHIN GROUP (ORDER BY }a{)}
SELECT a::{ARRAY<}INT{>}
SELECT a::{MAP<INT, }INT{>}
SELECT a::{STRUCT<a: }INT{>}
{(}SELECT 1{)}
{(}SELECT 1{) LIMIT 1}
SELECT 1{ EXCEPT SELECT 1}
SELECT 1{ INTERSECT SELECT 1}
SELECT 1{ UNION SELECT 1 UNION ALL SELECT 1}
{SELECT 1 UNION (}SELECT 1{)}
{WITH t AS (}SELECT 1{) SELECT 1}
{WITH RECURSIVE t AS (SELECT * FROM u UNION ALL (}SELECT 1{)) TABLE t}
{SELECT * FROM (}SELECT 1{)}
{FROM (}FROM t{) SELECT a}
{VALUES (}VALUES 1{)}
{SELECT f() OVER w FROM (}SELECT 1{) WINDOW w AS ()}
{SELECT 1 ORDER BY (}SELECT 1{)}
{SELECT 1 GROUP BY (}SELECT 1{)}
SELECT 1 GROUP BY {GROUPING SETS (}a{)}
SELECT * FROM {(}t{)}
SELECT * FROM {(t JOIN }t{)}
SELECT * FROM {f(TABLE (FROM }t{))}
SELECT * FROM t{, t}
SELECT * FROM t{ JOIN t ON a}
SELECT * FROM t{ LATERAL VIEW f(a) v}
SELECT * FROM t{ PIVOT (f(a) FOR b IN (1))}
SELECT * FROM t{ UNPIVOT (v FOR n IN (a))}
FROM t{ |> WHERE a}
FROM t |> SET a = 1{, a = 1}
{FROM t |> UNION (}FROM t{)}
{EXPLAIN }SELECT 1";

/// As [`DEEP`], but repetitions are siblings, or become a balanced tree.
const WIDE: &str = "\
SELECT a{, a#}
SELECT a{, end AS offset}
SELECT a{.a}
SELECT a:b{.c}
SELECT 'a'{ 'b'}
SELECT a{ AND a}
SELECT a{ OR a}
SELECT a{ || a}
SELECT a IN (1{, #})
SELECT a LIKE ANY (b{, c#})
SELECT CASE{ WHEN a THEN #} END
SELECT INTERVAL{ 1 DAY}
SELECT a::STRUCT<a INT{, a# INT}>
SELECT 1 {/* }{*/ }
SELECT 1 -- {\\}
SELECT 1{;}
SELECT 1{ UNION ALL SELECT 1}
SELECT 1 GROUP BY a{, a#}
SELECT 1 GROUP BY ROLLUP (a){, a}
SELECT 1 GROUP BY GROUPING SETS ((a{, a}))
SELECT f() OVER w{, f() OVER w#} FROM t WINDOW w AS (){, w# AS ()}
SELECT * FROM t UNPIVOT (v FOR n IN (a{, a#}))
SELECT IDENTIFIER('a'){, IDENTIFIER('a')}
VALUES (1){, (#)}
WITH RECURSIVE t AS (TABLE u){, t# AS (TABLE u)} TABLE t
UPDATE t SET a = 1{, a# = 1}
MERGE INTO t USING u ON a{ WHEN MATCHED AND b THEN DELETE}
CREATE TABLE t (a INT{, a# INT}) USING parquet
CREATE TABLE t USING parquet TBLPROPERTIES (a 1{, a# 1})
ALTER TABLE t ADD COLUMNS (a INT{, a# INT})
INSERT INTO t PARTITION (a = 1{, a# = 1}) VALUES (1)
SET a = {b }";

/// The parts between braces are copied by the parser, so that the plan would double with each repetition.
const MULTIPLIED: &str = "\
SELECT {(}a{ LIKE ANY (b, c))}
{SELECT 1 CLUSTER BY (}SELECT 1{)}
{SELECT 1 GROUP BY GROUPING SETS ((}SELECT 1{), ())}
SELECT 1 GROUP BY CUBE (a{, a#})";

/// An unoptimised build needs about a twentieth of this.
const TIME_PER_BYTE: Duration = Duration::from_micros(100);
const TIME_PER_TEXT: Duration = Duration::from_millis(500);

fn repeated(pattern: &str, times: usize) -> String {
    let part = |(index, part): (usize, &str)| match index % 2 {
        0 => part.to_owned(),
        _ => (0..times).map(|number| part.replace('#', &number.to_string())).collect(),
    };
    pattern.split(['{', '}']).enumerate().map(part).collect()
}

/// The processor time of this thread, which other processes do not change.
fn thread_time() -> Duration {
    let status = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    let ticks = status.rsplit(')').next().unwrap().split_whitespace().nth(11).unwrap();
    Duration::from_millis(10) * ticks.parse::<u32>().unwrap()
}

fn parse(text: &str) -> Result<(), PlanError> {
    let before = thread_time();
    let parsed = statement(text, &Parameters::default()).map(drop);
    let (taken, allowed) = (thread_time() - before, TIME_PER_TEXT + TIME_PER_BYTE * text.len() as u32);
    assert!(taken <= allowed, "{taken:?} for {} bytes: {text:.200}", text.len());
    parsed
}

/// Returns the result for the largest size. Small sizes come first, so that an exponential time fails instead of hanging.
fn check(pattern: &str) -> Result<(), PlanError> {
    for times in [1, 8, 16, 24] {
        let text = repeated(pattern, times);
        assert_eq!(parse(&text), Ok(()), "{text}");
        for damaged in [&text[..text.len() / 2], &text[..text.len() - 1]] {
            let _ = parse(&format!("{damaged} ^"));
        }
    }
    let times = std::env::var("REPETITIONS").map_or(PLAN_DEPTH_MAX + 1, |times| times.parse().unwrap());
    parse(&repeated(pattern, times))
}

#[test]
fn deep_texts_are_refused() {
    for pattern in DEEP.lines() {
        assert!(matches!(check(pattern), Err(PlanError::TooDeep { .. })), "{pattern}");
    }
}

#[test]
fn wide_texts_are_accepted() {
    for pattern in WIDE.lines() {
        assert_eq!(check(pattern), Ok(()), "{pattern}");
    }
}

#[test]
fn plans_that_would_multiply_are_refused() {
    for pattern in MULTIPLIED.lines() {
        assert_eq!(parse(&repeated(pattern, 2)), Ok(()), "{pattern}");
        let refused = statement(&repeated(pattern, 40), &Parameters::default()).map(drop);
        assert!(matches!(refused, Err(PlanError::Unsupported { .. })), "{pattern}: {refused:?}");
    }
}
