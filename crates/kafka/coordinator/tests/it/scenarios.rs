//! `testdata/scenarios/*.txt`: directives, dashes, what came of it. `UPDATE=1` writes down what comes of it now.

use std::path::PathBuf;

use crate::stage::{Stage, shorten};

/// The directive `events`: the log events since the last such directive, one per line.
fn events(stage: &mut Stage) -> String {
    let lines = stage.events.drain(..).map(|event| shorten(&format!("{}: {:?}", event.group, event.kind)));
    lines.collect::<Vec<_>>().join("\n")
}

/// Runs a scenario and returns it with the answers that were really given.
fn run(scenario: &str) -> String {
    let mut stage = Stage::new();
    let mut out = String::new();
    let mut lines = scenario.lines().peekable();
    while let Some(line) = lines.next() {
        out.push_str(line);
        out.push('\n');
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let said = if line == "events" { events(&mut stage) } else { stage.act(line) };
        if lines.peek() == Some(&"----") {
            while lines.next_if(|next| !next.is_empty()).is_some() {}
        }
        out.push_str(&format!("----\n{said}\n"));
        if lines.peek().is_some_and(|next| !next.is_empty()) {
            out.push('\n');
        }
    }
    out
}

#[test]
fn every_scenario_gives_its_expected_output() {
    let folder = "testdata/scenarios";
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!files.is_empty(), "no scenario files were found");
    files.sort();
    let mut wrong = Vec::new();
    for file in files {
        let scenario = std::fs::read_to_string(&file).unwrap();
        let now = run(&scenario);
        if now == scenario {
            continue;
        }
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&file, now).unwrap();
        } else {
            let differs = scenario.lines().zip(now.lines()).find(|(a, b)| a != b);
            wrong.push(format!("{}: expected, then got: {differs:#?}", file.display()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
