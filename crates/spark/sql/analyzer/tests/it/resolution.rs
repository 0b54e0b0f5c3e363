//! Tests of resolution: results, column names and error classes.

use andiron_analyzer::{ResolverSession, resolve};
use andiron_catalog::cache::ViewId;
use andiron_catalog::{TemporaryView, views};
use andiron_plan::spec::{Expr, Literal, NamedExpr, Relation, RelationNode};
use andiron_values::SparkError;
use andiron_values::conf::SparkVersion;

use crate::session::{query, rows, session};

fn expr(text: &str) -> Expr {
    andiron_plan::sql::expression(text).unwrap()
}

fn select(input: Relation, expressions: &[&str]) -> Relation {
    RelationNode::Project { input: Box::new(input), expressions: expressions.iter().map(|e| expr(e)).collect() }.into()
}

async fn sorted(session: &ResolverSession, text: &str) -> Vec<String> {
    let mut all = rows(session, &query(text)).await.unwrap();
    all.sort();
    all
}

async fn names(session: &ResolverSession, relation: &Relation) -> Vec<String> {
    session.analyze_schema(relation).await.unwrap().fields.into_iter().map(|f| f.name).collect()
}

async fn refused(session: &ResolverSession, text: &str) -> SparkError {
    match rows(session, &query(text)).await {
        Ok(rows) => panic!("{text} gave {rows:?}"),
        Err(error) => error,
    }
}

const PEOPLE: &str = "(values (1, 'Ann', 10.5D), (2, 'Bob', null), (3, null, 2.0D)) as people(id, name, score)";

#[tokio::test]
async fn values_casts_and_functions_match_spark() {
    let session = session(None);
    for (text, expected) in [
        ("1 + 1", "2"),
        ("1 / 0", "NULL"),
        ("7 / 2", "3.5"),
        ("7 div 2", "3"),
        ("-7 % 3", "-1"),
        ("'3' + 4", "7.0"),
        ("'10' > 9", "true"),
        ("cast('abc' as int)", "NULL"),
        ("cast(' 12 ' as int)", "12"),
        ("cast('1.9' as int)", "1"),
        ("cast(1.9D as int)", "1"),
        ("cast(300 as tinyint)", "44"),
        ("cast(1e10D as string)", "1.0E10"),
        ("cast(0.1D as string)", "0.1"),
        ("cast('2024-02-30' as date)", "NULL"),
        ("cast('2024-2-3' as date)", "2024-02-03"),
        ("cast('2024-01-01 01:02:03.5' as timestamp)", "2024-01-01 01:02:03.5"),
        ("cast('2024-01-01T00:00:00+02:00' as timestamp)", "2023-12-31 22:00:00"),
        ("cast('yes' as boolean)", "true"),
        ("cast('x' as boolean)", "NULL"),
        ("cast(true as int)", "1"),
        ("cast(binary('xyz') as string)", "xyz"),
        ("cast(array(1, 2) as string)", "[1, 2]"),
        ("cast(12.345 as decimal(4,1))", "12.3"),
        ("coalesce(null, 5)", "5"),
        ("case when 1 > 2 then 'a' else 'b' end", "b"),
        ("if(null, 1, 2)", "2"),
        ("concat('a', 1, true)", "a1true"),
        ("concat('a', null)", "NULL"),
        ("upper('abc')", "ABC"),
        ("length('abc')", "3"),
        ("substring('abcdef', 2, 3)", "bcd"),
        ("element_at(array(1, 2, 3), -1)", "3"),
        ("array(1, 2, 3)[0]", "1"),
        ("map('a', 1)['a']", "1"),
        ("size(array(1, 2))", "2"),
        ("named_struct('x', 1).x", "1"),
        ("get_json_object('{\"a\":{\"b\":[1,2]}}', '$.a.b[1]')", "2"),
        ("to_json(struct(1 as a, 'x' as b, null as c))", r#"{"a":1,"b":"x"}"#),
        ("from_json('{\"a\":1}', 'a int, b string')", "{1, NULL}"),
        ("from_json('{\"a\":1}', 'a int').a", "1"),
        ("1 in (1, 2)", "true"),
        ("null <=> null", "true"),
        ("'abc' like 'a%'", "true"),
        ("year(date'2024-05-06')", "2024"),
        ("hour(timestamp'2024-05-06 07:08:09')", "7"),
        ("date_format(timestamp'2024-05-06 07:08:09', 'yyyy/MM/dd HH')", "2024/05/06 07"),
        ("to_timestamp('06.05.2024', 'dd.MM.yyyy')", "2024-05-06 00:00:00"),
        ("split('a,b', ',')", "[a, b]"),
        ("round(2.5D)", "3.0"),
        ("abs(-3)", "3"),
    ] {
        let actual = rows(&session, &query(&format!("select {text}"))).await;
        assert_eq!(actual, Ok(vec![expected.to_owned()]), "{text}");
    }
}

#[tokio::test]
async fn ansi_mode_raises_errors_instead_of_returning_null() {
    let session = session(None);
    session.conf().set_version(SparkVersion { major: 4, minor: 1 });
    for (text, class) in [
        ("select cast('abc' as int)", "CAST_INVALID_INPUT"),
        ("select cast('x' as timestamp)", "CAST_INVALID_INPUT"),
        ("select cast(300 as tinyint)", "CAST_OVERFLOW"),
        ("select 1 / id from (values (0)) as t(id)", "DIVIDE_BY_ZERO"),
        ("select 2147483647 + id from (values (1)) as t(id)", "ARITHMETIC_OVERFLOW"),
        ("select cast('\u{a0}2024-01-02' as date)", "CAST_INVALID_INPUT"),
        ("select to_number('5', '9,000')", "INVALID_FORMAT.MISMATCH_INPUT"),
        ("select parse_url('http://host/a[1]', 'HOST')", "INVALID_URL"),
    ] {
        assert_eq!(refused(&session, text).await.class(), Some(class), "{text}");
    }
    assert_eq!(sorted(&session, "select try_cast('abc' as int)").await, ["NULL"]);
}

#[tokio::test]
async fn unnamed_columns_are_named_as_in_spark() {
    let session = session(None);
    let people = || query(&format!("select * from {PEOPLE}"));
    for (text, expected) in [
        ("id + 1", "(id + 1)"),
        ("cast(id as string)", "id"),
        ("cast(id + 1 as string)", "CAST((id + 1) AS STRING)"),
        ("upper(name)", "upper(name)"),
        ("name is not null", "(name IS NOT NULL)"),
        ("case when id = 1 then 'x' end", "CASE WHEN (id = 1) THEN x END"),
        ("from_json(name, 'a int')", "from_json(name)"),
        ("struct(id, name)", "struct(id, name)"),
        ("named_struct('x', id).x", "named_struct(x, id).x"),
        ("'text'", "text"),
        ("NAME", "NAME"),
    ] {
        assert_eq!(names(&session, &select(people(), &[text])).await, [expected], "{text}");
    }
    assert_eq!(
        names(&session, &query(&format!("select count(*), sum(id), max(name) m from {PEOPLE}"))).await,
        ["count(1)", "sum(id)", "m"]
    );
}

#[tokio::test]
async fn duplicate_column_names_are_allowed() {
    let session = session(None);
    let twice = select(query(&format!("select * from {PEOPLE}")), &["id", "id as id", "name as id"]);
    assert_eq!(names(&session, &twice).await, ["id", "id", "id"]);
    assert_eq!(rows(&session, &twice).await.unwrap()[0], "1|1|Ann");
    let error = rows(&session, &select(twice, &["id"])).await.unwrap_err();
    assert_eq!(error.class(), Some("AMBIGUOUS_REFERENCE"));
}

#[tokio::test]
async fn resolution_errors_have_the_classes_of_spark() {
    let session = session(None);
    let error = refused(&session, &format!("select nam from {PEOPLE}")).await;
    assert_eq!(error.class(), Some("UNRESOLVED_COLUMN.WITH_SUGGESTION"));
    assert!(error.to_string().contains("name `nam` cannot be resolved"), "{error}");
    assert_eq!(error.parameters()["objectName"], "`nam`");
    assert!(error.parameters()["proposal"].contains("`name`"), "{error}");
    for (text, class) in [
        ("select * from nowhere", "TABLE_OR_VIEW_NOT_FOUND"),
        ("select no_such_function(1)", "UNRESOLVED_ROUTINE"),
        ("select array(1) + 1", "DATATYPE_MISMATCH.BINARY_OP_DIFF_TYPES"),
        ("select cast(array(1) as int)", "DATATYPE_MISMATCH.CAST_WITHOUT_SUGGESTION"),
        ("select named_struct('a', 1).b", "FIELD_NOT_FOUND"),
        ("select 1 where 1", "DATATYPE_MISMATCH.FILTER_NOT_BOOLEAN"),
        ("select id, count(*) from (values (1)) as t(id)", "MISSING_GROUP_BY"),
        ("select 1 union select 1, 2", "NUM_COLUMNS_MISMATCH"),
    ] {
        assert_eq!(refused(&session, text).await.class(), Some(class), "{text}");
    }
}

#[tokio::test]
async fn aggregates_joins_and_set_operations_return_the_expected_rows() {
    let session = session(None);
    for (text, expected) in [
        (
            format!("select name, count(*) c from {PEOPLE} group by name having count(*) > 0 order by name"),
            vec!["Ann|1", "Bob|1", "NULL|1"],
        ),
        (format!("select id % 2 k, sum(id) + 1 from {PEOPLE} group by k"), vec!["0|3", "1|5"]),
        (
            format!("select count(*), count(name), avg(id), min(name), collect_list(id) from {PEOPLE}"),
            vec!["3|2|2.0|Ann|[1, 2, 3]"],
        ),
        (
            "select a.x, b.x from (values (1), (2)) as a(x) left join (values (2)) as b(x) on a.x = b.x".to_owned(),
            vec!["1|NULL", "2|2"],
        ),
        (
            "select * from (values (1, 'a')) as a(x, y) join (values (1, 'b')) as b(x, z) using (x)".to_owned(),
            vec!["1|a|b"],
        ),
        ("select 1 union all select 1L union select 2".to_owned(), vec!["1", "2"]),
        ("select distinct x from (values (1), (1)) as a(x)".to_owned(), vec!["1"]),
        ("select explode(array(1, 2))".to_owned(), vec!["1", "2"]),
        ("with w as (select 5 v) select v + 1 from w".to_owned(), vec!["6"]),
    ] {
        let mut expected = expected.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>();
        expected.sort();
        assert_eq!(sorted(&session, &text).await, expected, "{text}");
    }
}

#[tokio::test]
async fn order_by_may_use_an_unselected_column() {
    let session = session(None);
    let actual = rows(&session, &query(&format!("select name from {PEOPLE} order by id desc"))).await.unwrap();
    assert_eq!(actual, ["NULL", "Bob", "Ann"]);
}

#[tokio::test]
async fn a_relation_is_joined_with_itself() {
    let session = session(None);
    let people = Relation { plan_id: Some(7), ..query(&format!("select * from {PEOPLE}")) };
    let join = RelationNode::Join(andiron_plan::spec::Join {
        left: Box::new(people.clone()),
        right: Box::new(people),
        kind: andiron_plan::spec::JoinKind::Inner,
        criteria: andiron_plan::spec::JoinCriteria::Using(vec!["id".to_owned()]),
        is_lateral: false,
    });
    assert_eq!(rows(&session, &join.into()).await.unwrap().len(), 3);
}

#[tokio::test]
async fn columns_are_added_replaced_renamed_and_dropped() {
    let session = session(None);
    let added = RelationNode::WithColumns {
        input: Box::new(query(&format!("select * from {PEOPLE}"))),
        columns: vec![
            NamedExpr { name: "NAME".to_owned(), expr: expr("upper(name)"), metadata: None },
            NamedExpr { name: "more".to_owned(), expr: Expr::Literal(Literal::Integer(9)), metadata: None },
        ],
    };
    let dropped = RelationNode::Drop {
        input: Box::new(added.into()),
        columns: vec![expr("score")],
        column_names: vec!["nothing".to_owned()],
    };
    let renamed: Relation = RelationNode::WithColumnsRenamed {
        input: Box::new(dropped.into()),
        renames: vec![("ID".to_owned(), "key".to_owned())],
    }
    .into();

    assert_eq!(names(&session, &renamed).await, ["key", "NAME", "more"]);
    assert_eq!(rows(&session, &renamed).await.unwrap()[0], "1|ANN|9");
}

#[tokio::test]
async fn a_json_column_is_expanded_and_parsed_once() {
    let session = session(None);
    let raw = query("select '{\"a\":1,\"b\":\"x\",\"c\":2.5}' as value");
    let data = select(raw, &["from_json(value, 'a int, b string, c double') as data"]);
    let opened = select(data.clone(), &["data.*"]);
    assert_eq!(names(&session, &opened).await, ["a", "b", "c"]);
    assert_eq!(rows(&session, &opened).await.unwrap(), ["1|x|2.5"]);

    let one: Relation =
        RelationNode::Filter { input: Box::new(select(data, &["data.B", "data.a"])), condition: expr("a is not null") }
            .into();
    assert_eq!(names(&session, &one).await, ["B", "a"]);
    assert_eq!(rows(&session, &one).await.unwrap(), ["x|1"]);

    let resolved = session.resolve(&one).await.unwrap();
    let optimized = session.runner().context().state().optimize(&resolved.plan).unwrap().display_indent().to_string();
    assert_eq!(optimized.matches("from_json").count(), 1, "the filter must not parse a second time:\n{optimized}");
    let parsed = optimized.lines().find(|l| l.contains("from_json")).unwrap();
    assert!(!parsed.contains("get_field"), "{optimized}");
}

#[tokio::test]
async fn moments_of_local_rows_have_the_digits_of_spark_on_two_cores() {
    assert_eq!(sorted(&session(None), "select kurtosis(c) from values (1), (1), (2) t(c)").await, ["-1.5"]);
}

async fn create_view(session: &ResolverSession, name: &str, text: &str) {
    let (rows, key) = resolve::keyed(session, &query(text)).await.unwrap();
    let view = TemporaryView { rows, definition: None, id: ViewId(Some(key).into()) };
    views::add_temporary(session, name, view, false, true).unwrap();
}

#[tokio::test]
async fn a_query_has_the_same_plan_whenever_it_is_resolved() {
    let mut plans = Vec::new();
    for session in [session(None), session(None)] {
        create_view(&session, "v", "SELECT id % 2 AS k, id FROM range(5)").await;
        let text = "SELECT k, sum(id) FROM v WHERE id > (SELECT min(id) FROM v w WHERE w.k = v.k) GROUP BY k";
        for _ in 0..2 {
            plans.push(session.resolve(&query(text)).await.unwrap().plan.display_indent().to_string());
        }
    }
    assert!(plans.iter().all(|plan| *plan == plans[0]), "{plans:#?}");
}

#[tokio::test]
async fn views_with_equal_column_ids_stay_apart() {
    let session = session(None);
    create_view(&session, "a", "SELECT id AS x, (SELECT max(id) FROM range(3)) AS m FROM range(2)").await;
    create_view(&session, "b", "SELECT id AS x, (SELECT max(id) FROM range(7)) AS m FROM range(1, 3)").await;

    for (text, expected) in [
        ("SELECT * FROM a JOIN b ON a.x = b.x", vec!["1|2|1|6"]),
        ("SELECT m FROM a UNION SELECT m FROM b ORDER BY m", vec!["2", "6"]),
        ("SELECT x FROM a WHERE NOT EXISTS (SELECT 1 FROM b WHERE b.x = a.x)", vec!["0"]),
        ("SELECT b.m FROM a JOIN b ON a.x < b.x ORDER BY a.x + b.x LIMIT 1", vec!["6"]),
        ("SELECT a.x, l.m FROM a, LATERAL (SELECT m FROM b WHERE b.x = a.x) l", vec!["1|6"]),
    ] {
        assert_eq!(rows(&session, &query(text)).await.unwrap(), expected, "{text}");
    }
}

#[tokio::test]
async fn a_users_column_may_be_named_like_an_id() {
    let names: Vec<_> = (1..10).map(|id| format!("id AS `#{id}`")).collect();
    let text = format!("SELECT {}, explode(array(count(*))) FROM range(1) GROUP BY id", names.join(", "));
    assert_eq!(rows(&session(None), &query(&text)).await.unwrap(), ["0|0|0|0|0|0|0|0|0|1"]);
}
