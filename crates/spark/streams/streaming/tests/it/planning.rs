//! `testdata/planning`: the end offsets and ranges of a batch, and the starting offsets of a query.

use std::collections::{BTreeMap, BTreeSet};

use andiron_streaming::kafka::planning::{self, Admission};
use andiron_streaming::kafka::starting::{self, OffsetLookup};
use andiron_streaming::kafka::{KafkaSourceOptions, Mode, Offsets, TopicPartition, offsets_from_json, offsets_to_json};

use crate::directives::{Directive, run};

fn offsets(directive: &Directive, name: &str) -> Offsets {
    directive.args.get(name).map(|t| offsets_from_json(t).unwrap()).unwrap_or_default()
}

fn options(directive: &Directive, mode: Mode) -> Result<KafkaSourceOptions, String> {
    let pairs: Vec<(String, String)> = directive
        .input
        .iter()
        .filter(|l| !l.trim().is_empty())
        .map(|l| {
            l.split_once('=').map_or((l.clone(), String::new()), |(k, v)| (k.trim().to_owned(), v.trim().to_owned()))
        })
        .collect();
    KafkaSourceOptions::read(pairs.iter().map(|(k, v)| (k.as_str(), v.as_str())), mode).map_err(|e| e.to_string())
}

fn mode(directive: &Directive) -> Mode {
    if directive.words.iter().any(|w| w == "batch") { Mode::Batch } else { Mode::Stream }
}

fn assigned(directive: &Directive) -> BTreeSet<TopicPartition> {
    offsets(directive, "assigned").into_keys().collect()
}

fn resolve(directive: &Directive) -> String {
    let options = match options(directive, mode(directive)) {
        Ok(options) => options,
        Err(error) => return error,
    };

    let rule = if directive.words.iter().any(|w| w == "end") { &options.ending } else { &options.starting };
    let lookups = match starting::lookups(rule, &assigned(directive)) {
        Ok(lookups) => lookups,
        Err(error) => return error.to_string(),
    };

    let (earliest, latest, timed) =
        (offsets(directive, "earliest"), offsets(directive, "latest"), offsets(directive, "timed"));
    let results: BTreeMap<TopicPartition, Option<i64>> = lookups
        .iter()
        .map(|(at, lookup)| {
            let result = match lookup {
                OffsetLookup::Earliest => earliest.get(at),
                OffsetLookup::Latest => latest.get(at),
                OffsetLookup::At(_) => timed.get(at),
                OffsetLookup::Known(_) => None,
            };
            (at.clone(), result.copied())
        })
        .collect();

    match starting::resolve(&lookups, &results, options.on_no_match, &latest) {
        Ok(offsets) => offsets_to_json(&offsets),
        Err(error) => error.to_string(),
    }
}

fn plan(directive: &Directive) -> String {
    let plan =
        planning::ranges(&offsets(directive, "from"), &offsets(directive, "until"), &offsets(directive, "earliest"));
    let min = directive.args.get("min-partitions").map(|n| n.parse().unwrap());
    let max = directive.args.get("max-records").map(|n| n.parse().unwrap());
    let mut out = String::new();
    for range in planning::divide(plan.ranges, min, max) {
        out.push_str(&format!("{} [{}, {})\n", range.at, range.start, range.end));
    }
    for loss in plan.losses {
        out.push_str(&format!("{}: {loss}\n", loss.class()));
    }
    if out.is_empty() { "nothing".to_owned() } else { out }
}

#[test]
fn every_planning_scenario_gives_its_expected_output() {
    run("planning", Admission::default, |admission, directive| match directive.name.as_str() {
        "limits" => {
            let number = |name: &str| directive.args.get(name).map(|n| n.parse().unwrap());
            *admission = Admission::new(number("max"), number("min"), directive.arg("delay", 900_000));
            "ok".to_owned()
        }
        "available-now" => {
            admission.prepare_available_now(offsets(directive, "latest"));
            "ok".to_owned()
        }
        "end-of-batch" => {
            let (from, latest) = (offsets(directive, "from"), offsets(directive, "latest"));
            let end = admission.end_of_batch(
                &from,
                &latest,
                &offsets(directive, "earliest"),
                directive.arg("now", 1_000_000),
            );
            end.map_or("nothing to read".to_owned(), |end| offsets_to_json(&end))
        }
        "verify-available-now" => {
            match planning::verify_available_now(&offsets(directive, "end"), &offsets(directive, "latest")) {
                Ok(()) => "ok".to_owned(),
                Err(error) => format!("{}: {error}", error.class()),
            }
        }
        "ranges" => plan(directive),
        "resolve" => resolve(directive),
        "options" => match options(directive, mode(directive)) {
            Ok(options) => format!("{options:#?}"),
            Err(error) => error,
        },
        "lag" => {
            let consumed = directive.args.contains_key("consumed").then(|| offsets(directive, "consumed"));
            format!("{:?}", planning::lag(consumed.as_ref(), &offsets(directive, "latest")))
        }
        other => panic!("no directive {other}"),
    });
}
