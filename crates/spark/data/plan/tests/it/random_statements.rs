//! Compares the parser with Spark's on the statements of `tests/golden/random_statements.py`.

use std::collections::BTreeMap;

use andiron_plan::PlanError;
use andiron_plan::spec::{Expr, Literal, Statement};
use andiron_plan::sql::{Parameters, leniencies, statement};

pub const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/statements.txt");

/// The aspects in which two answers can differ, from the least to the worst.
const ASPECTS: [&str; 4] = ["", "position", "class", "acceptance"];

/// The errors of Spark's parser that are found later here, when the statement is resolved.
const FOUND_LATER: [&str; 5] = [
    "EXEC_IMMEDIATE_DUPLICATE_ARGUMENT_ALIASES",
    "INVALID_LATERAL_JOIN_TYPE",
    "INVALID_TEMP_OBJ_QUALIFIER",
    "INVALID_TYPED_LITERAL",
    "NON_LAST_MATCHED_CLAUSE_OMIT_CONDITION",
];

/// The statement of a line.
pub fn text(line: &str) -> String {
    let escaped = line.split('\t').next().unwrap().split("\\\\");
    let parts = escaped.map(|part| part.replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t"));
    parts.collect::<Vec<_>>().join("\\")
}

enum Answer {
    Accepted,
    /// Recognised, and refused by name or for a reason that Spark finds after parsing.
    Recognised,
    /// The class, and `line:position` if there is one.
    Refused(&'static str, Option<String>),
}

fn answer(text: &str, parameters: &Parameters) -> Answer {
    match statement(text, parameters) {
        Ok(Statement::Other { .. }) => Answer::Recognised,
        Ok(_) => Answer::Accepted,
        Err(
            PlanError::Unsupported { .. }
            | PlanError::JavaClass { .. }
            | PlanError::Analysis { .. }
            | PlanError::UnboundParameter { .. },
        ) => Answer::Recognised,
        Err(error) => {
            let message = error.to_string();
            let place = message.split_once("(line ").and_then(|(_, rest)| rest.split_once(')'));
            Answer::Refused(error.error_class(), place.map(|(place, _)| place.replace(", pos ", ":")))
        }
    }
}

/// One of [`ASPECTS`], and a description for the counts.
fn compare(text: &str, recorded: &str) -> (&'static str, String) {
    let parameters = Parameters { named: vec![("p".into(), Expr::Literal(Literal::Integer(1)))], positional: vec![] };
    let (spark, is_in_spark_3) = recorded.strip_suffix(" but 3.5").map_or((recorded, false), |spark| (spark, true));
    let (class, place) = spark.split_once(' ').map_or((spark, None), |(class, place)| (class, Some(place)));

    let (aspect, description) = match (class, answer(text, &parameters)) {
        ("crash", _) => ("", "Spark's parser crashes"),
        ("ok", Answer::Accepted) => ("", "both accept"),
        ("ok", Answer::Recognised) => ("", "Spark accepts, refused by name"),
        ("ok", Answer::Refused(ours, at)) => return ("acceptance", format!("{ours} {}", at.unwrap_or_default())),
        (_, Answer::Refused(ours, _)) if class != ours && class != "UNCLASSIFIED" => return ("class", ours.to_owned()),
        (_, Answer::Refused(_, at)) if place.is_some() && at.as_deref() != place => {
            return ("position", at.unwrap_or_default());
        }
        (_, Answer::Refused(..)) => ("", "both refuse, with the same class and position"),
        _ if is_in_spark_3 => ("", "accepted as by Spark 3.5"),
        _ if FOUND_LATER.contains(&class) => ("", "Spark parses and refuses, refused after parsing"),
        _ if let [first, ..] = leniencies(text, &parameters)[..] => return ("", format!("listed form {first:?}")),
        ("PARSE_SYNTAX_ERROR", Answer::Recognised) => ("acceptance", "refused by name"),
        (_, Answer::Recognised) => ("", "Spark parses and refuses, refused by name"),
        (_, Answer::Accepted) => ("acceptance", "accepted"),
    };
    (aspect, description.to_owned())
}

#[test]
fn statements_are_accepted_and_refused_as_by_spark() {
    let path = std::env::var("STATEMENTS").unwrap_or_else(|_| SAMPLE.to_owned());
    let (mut counts, mut updated, mut worse) = (BTreeMap::<String, usize>::new(), String::new(), Vec::new());
    for line in std::fs::read_to_string(&path).unwrap().lines() {
        let fields: Vec<&str> = line.split('\t').chain([""]).collect();
        let (aspect, description) = compare(&text(line), fields[1]);
        let rank = |aspect| ASPECTS.iter().position(|known| *known == aspect).unwrap();
        if rank(aspect) > rank(fields[2]) {
            println!("{aspect}\t{}\tSpark: {}\tAndiron: {description}", fields[0], fields[1]);
            worse.push(aspect);
        }
        *counts.entry(if aspect.is_empty() { description } else { format!("another {aspect}") }).or_default() += 1;
        updated += format!("{}\t{}\t{aspect}", fields[0], fields[1]).trim_end();
        updated.push('\n');
    }

    for (description, count) in &counts {
        println!("{count:6}  {description}");
    }
    assert!(counts.contains_key("both accept"));
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, updated).unwrap();
    } else if path == SAMPLE {
        assert_eq!(worse, [""; 0], "statements differ more than their lines say");
    } else {
        let (differing, all) =
            (worse.iter().filter(|aspect| **aspect == "acceptance").count(), updated.lines().count());
        assert!(differing * 100 < all, "{differing} of {all} statements are not accepted or refused as by Spark");
    }
}
