//! `testdata/scenarios/*.txt`: a line of commands with `;` between them, dashes, and what came of them. `UPDATE=1` rewrites that.

use std::path::PathBuf;

use andiron_jobs::agent::Effect;
use andiron_jobs::api::{Answer, JobStatus, Request, Response, TokenHolder};
use andiron_jobs::coordinator::{JobEvent, JobEventKind};
use andiron_jobs::definition::Mirror;
use andiron_jobs::heartbeat::Ending;
use andiron_jobs::job::{Position, Rewind};

use crate::stage::{Engine, Stage, load, query, scheduled};

#[derive(Default)]
struct Scenario {
    stage: Stage,
    /// A heartbeat that is on its way.
    delayed: Option<Request>,
    output: Vec<String>,
}

fn status(job: &JobStatus) -> String {
    let mut text = format!("{} is {}: version {}, node {}", job.name, job.state.name(), job.version, job.node);
    text.extend(job.is_movable.then_some(", movable"));
    text.extend((job.restarts > 0).then(|| format!(", restarts {}", job.restarts)));
    text.extend(job.queries.iter().map(|query| format!(", {}", query.checkpoint)));
    text.extend(job.unused.iter().map(|query| format!(", unused {}", query.checkpoint)));
    text.extend(job.next_run_ms.map(|at| format!(", next at {at}")));
    text.extend(job.owner.iter().map(|owner| format!(", of {owner}")));
    text.extend(job.detail.iter().map(|detail| format!(" ({detail})")));
    text
}

fn describe(answer: Answer) -> Vec<String> {
    match answer {
        Err(error) => vec![format!("error: {error}")],
        Ok(Response::Outcome { is_complete, .. }) => vec![if is_complete { "complete" } else { "under way" }.into()],
        Ok(Response::Jobs(jobs)) if jobs.is_empty() => vec!["no jobs".to_owned()],
        Ok(Response::Jobs(jobs)) => jobs.iter().map(status).collect(),
        Ok(Response::Log { lines, next }) => {
            vec![format!("{:?}, next {next}", lines.iter().map(|line| &line.text).collect::<Vec<_>>())]
        }
        Ok(Response::Holds(holds)) => {
            vec![format!("{:?}", holds.iter().map(|it| (&it.job, &it.position.offsets)).collect::<Vec<_>>())]
        }
        Ok(_) => Vec::new(),
    }
}

impl Scenario {
    fn act(&mut self, command: &str) {
        let (stage, words) = (&mut self.stage, command.split(' ').collect::<Vec<_>>());
        let (name, node) = (words.get(1).map(|it| it.to_string()).unwrap_or_default(), || words[1].parse().unwrap());
        let said = match words[..] {
            ["submit", _, id, "on", node] => describe(stage.submit(&name, id, node.parse().unwrap(), id)),
            ["submit", _, id, "every", interval] => {
                let definition = scheduled(id, interval);
                describe(stage.call(Request::Submit { name, id: id.to_owned(), node: 1, definition }))
            }
            ["stop", _] => describe(stage.call(Request::Stop { name })),
            ["start", _] => describe(stage.call(Request::Start { name })),
            ["forget", _, checkpoint] => {
                describe(stage.call(Request::Forget { name, checkpoints: vec![checkpoint.to_owned()] }))
            }
            ["remove", _] => describe(stage.call(Request::Remove { name })),
            ["rewind", _, id] => describe(stage.call(Request::Rewind { name, rewind: Rewind::new(id.to_owned(), 0) })),
            ["outcome", _, id] => describe(stage.call(Request::Outcome { name, id: id.to_owned() })),
            ["log", _, from] => describe(stage.call(Request::Log { name, from: from.parse().unwrap() })),
            ["list"] => describe(stage.call(Request::List)),
            ["error", _] => {
                let job = stage.list().into_iter().find(|job| job.name == name).unwrap();
                vec![job.error.map_or_else(|| "no error".to_owned(), |error| error.text)]
            }
            ["holds"] => describe(stage.call(Request::Holds)),
            ["beat", _] => self.beat(node()),
            ["lose-response", _] | ["deliver"] => {
                let heartbeat = if words.len() > 1 { stage.heartbeat(node()) } else { self.delayed.take().unwrap() };
                describe(stage.call(heartbeat))
            }
            ["on", _, job, ref rest @ ..] => act_in_run(stage, node(), job, rest),
            _ => {
                match words[..] {
                    ["delay", _] => self.delayed = Some(stage.heartbeat(node())),
                    ["as", "administrator"] => stage.holder = Some(TokenHolder::Administrator),
                    ["as", _] => stage.holder = Some(TokenHolder::Named(name)),
                    ["fail-append"] => stage.fails_next_append = true,
                    ["wait", ms] => stage.now += ms.parse::<i64>().unwrap(),
                    ["elect"] => stage.coordinator = load(&stage.log, true, stage.now),
                    ["exit", _] => stage.exit(node()),
                    ["reboot", _] => drop(stage.engines.remove(&node())),
                    ["leave", _] => drop(stage.engine(node()).agent.leave()),
                    _ => panic!("unknown command {command}"),
                }
                Vec::new()
            }
        };
        let events = self.stage.events.drain(..).map(|JobEvent { job, node, kind }| match kind {
            JobEventKind::Assigned { .. } => format!("{job} on {node}: Assigned"),
            _ => format!("{job} on {node}: {kind:?}"),
        });
        self.output.extend(events.chain(said));
    }

    fn beat(&mut self, node: i32) -> Vec<String> {
        let effect = |effect: &Effect| match effect {
            Effect::Start(id, task) if task.rewind.is_some() => format!("node {node} rewinds {}", id.job),
            Effect::Start(id, task) => format!("node {node} starts version {} of {}", task.version, id.job),
            Effect::Stop(id) => format!("node {node} stops {}", id.job),
        };
        self.stage.beat(node).map_or_else(|error| describe(Err(error)), |effects| effects.iter().map(effect).collect())
    }
}

/// `on NODE JOB ...`: what a run does.
fn act_in_run(stage: &mut Stage, node: i32, job: &str, words: &[&str]) -> Vec<String> {
    let now = stage.now;
    let Engine { agent, runs, .. } = stage.engine(node);
    let id = &runs[job];
    match *words {
        ["may-write"] => return vec![format!("{job} on {node}: {:?}", agent.permission(id, now))],
        ["query", checkpoint] => agent.register(id, query(checkpoint)),
        ["query", checkpoint, "with-local-files"] => {
            agent.register(id, andiron_jobs::job::Query { is_shared: false, ..query(checkpoint) });
        }
        ["read", checkpoint, offset] => {
            let offsets = vec![(0, offset.parse().unwrap())];
            agent.set_positions(
                id,
                checkpoint,
                vec![Position { topic: "t".to_owned(), topic_id: None, offsets, is_assigned: false }],
            );
        }
        ["ready", ref checkpoints @ ..] => {
            checkpoints.iter().for_each(|checkpoint| agent.register(id, query(checkpoint)));
            agent.ready(id);
        }
        ["print", ref lines @ ..] => lines.iter().for_each(|line| agent.print(id, now, line.to_string())),
        ["claim", checkpoint] => agent.claim(id, checkpoint, checkpoint),
        ["announce", write] => _ = agent.announce(id, write),
        ["await", topic] => agent.await_topics(id, vec![topic.to_owned()]),
        ["stall"] => agent.set_stall(id, Some("is in a long batch".to_owned())),
        ["go-on"] => agent.set_stall(id, None),
        ["done"] => agent.ended(id, Ending::Done),
        ["fail"] => agent.ended(id, Ending::Failed("an error".to_owned())),
        ["differ"] => agent.ended(id, Ending::Failed(Mirror::LOST_CHANGES.to_owned())),
        ["refuse"] => agent.ended(id, Ending::Refused("the records are gone".to_owned())),
        _ => panic!("unknown command {words:?}"),
    }
    Vec::new()
}

/// Returns the scenario with its real output. Commands that have no dashes after them are a preparation, and show none.
fn run(text: &str) -> String {
    let (mut scenario, mut out, mut lines) = (Scenario::default(), String::new(), text.lines().peekable());
    while let Some(line) = lines.next() {
        out.extend([line, "\n"]);
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        line.split("; ").for_each(|command| scenario.act(command));
        let output = std::mem::take(&mut scenario.output);
        if lines.peek() == Some(&"----") {
            while lines.next_if(|next| !next.is_empty()).is_some() {}
            out.push_str("----\n");
            out.extend(output.iter().flat_map(|line| [line, "\n"]));
        }
    }
    out
}

#[test]
fn every_scenario_gives_its_expected_output() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("testdata/scenarios");
    let files: Vec<PathBuf> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!files.is_empty(), "no scenario files were found");
    for file in files {
        let expected = std::fs::read_to_string(&file).unwrap();
        let actual = run(&expected);
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&file, actual).unwrap();
        } else {
            let differs = expected.lines().zip(actual.lines()).enumerate().find(|(_, (a, b))| a != b);
            assert!(expected == actual, "{}: line, expected, actual: {differs:#?}", file.display());
        }
    }
}
