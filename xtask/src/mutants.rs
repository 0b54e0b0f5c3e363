//! Checks the tests themselves: applies each mutation to a copy of the source tree, runs the test meant to
//! catch it, and fails if that test still passes. See docs/development/crashes.md and docs/development/simulation.md.

mod authorization;
mod cluster;
mod jobs;
mod state;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use clap::Args;

/// The first seed of the power-loss simulation, so that the same crashes find a mutant again.
const SEED: &str = "1";

/// How long the cluster simulation may search for a mutant.
const SEARCH_MINUTES: u32 = 5;

struct Mutant {
    name: &'static str,
    file: &'static str,
    /// Stands exactly once in the file.
    original: &'static str,
    mutated: &'static str,
    found_by: Check,
}

/// What must fail with a mutant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    /// The simulator's tests whose names contain this.
    Tests(&'static str),
    /// The crash tests of stateful queries whose names begin with this.
    State(&'static str),
    /// The tests of the coordinator and the agents of jobs.
    Jobs,
    /// The cluster simulation with this seed. A change of the broker changes what a seed does, so later ones are tried too.
    Seed(u64),
    /// This suite of the comparison with Apache Kafka's authorizer.
    Acls(&'static str),
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::Tests(name) => name,
            Check::State(_) => "stateful",
            Check::Jobs => "jobs",
            Check::Seed(_) => "cluster",
            Check::Acls(_) => "acls",
        }
    }
}

const POWER: Check = Check::Tests("power_loss::power_lost");
const LOG: Check = Check::Tests("storage_crash");
const CLEANER: Check = Check::Tests("cleaning_crash");
const DELETION: Check = Check::Tests("deletion_crash");
const JOURNAL: Check = Check::Tests("journal_crash");

const MUTANTS: [Mutant; 31] = [
    Mutant {
        name: "what is not durable is acknowledged",
        file: "crates/replicated/replication/src/partition.rs",
        original: "Durability::Synced => self.durable,",
        mutated: "Durability::Synced => i64::MAX,",
        found_by: POWER,
    },
    Mutant {
        name: "a batch that comes again is not known again",
        file: "crates/kafka/storage/src/producer_state.rs",
        original: "b.first_sequence() == first && b.last_sequence == last)",
        mutated: "b.first_sequence() == first && b.last_sequence == last && first > last)",
        found_by: POWER,
    },
    Mutant {
        name: "open transactions hold nothing back",
        file: "crates/kafka/storage/src/producer_state.rs",
        original: "let open = self.ongoing.keys().next().copied();",
        mutated: "let open: Option<i64> = None;",
        found_by: POWER,
    },
    Mutant {
        name: "producers are not read from the log",
        file: "crates/kafka/storage/src/log/recover.rs",
        original: "            rebuilt |= self.replay_producers(at, from, txn_from, &mut aborts)?;\n",
        mutated: "            _ = (at, txn_from, &mut aborts, &mut rebuilt);\n",
        found_by: POWER,
    },
    Mutant {
        name: "aborted transactions are not indexed again",
        file: "crates/kafka/storage/src/log/recover.rs",
        original: "                if rebuild {\n",
        mutated: "                if !rebuild {\n",
        found_by: POWER,
    },
    Mutant {
        name: "what is indexed again is not synced",
        file: "crates/kafka/storage/src/log/recover.rs",
        original: "index.as_ref().map_or(Ok(()), |file| file.sync_data());",
        mutated: "index.as_ref().map_or(Ok(()), |_| Ok(()));",
        found_by: POWER,
    },
    Mutant {
        name: "what is acknowledged outlives what was read before it",
        file: "crates/kafka/broker/partitions/src/sync.rs",
        original: "let (records, syncs) = partition.sync(now);",
        mutated: "let (records, syncs) = partition.sync(now);\n        partition.commit(i64::MAX, now());",
        found_by: POWER,
    },
    Mutant {
        name: "the end is told before it is known",
        file: "crates/kafka/broker/partitions/src/partition/leader.rs",
        original: "let waits = core.replica.committed() < end;",
        mutated: "let waits = core.replica.committed() > end;",
        found_by: POWER,
    },
    Mutant {
        name: "producer ids are given again",
        file: "crates/kafka/metadata/src/image/apply.rs",
        original: "self.next_producer_id = record.next_producer_id;",
        mutated: "self.next_producer_id = record.next_producer_id.min(0);",
        found_by: POWER,
    },
    Mutant {
        name: "only the active segment is synced",
        file: "crates/kafka/storage/src/log.rs",
        original: "            names |= !segment.names_synced;\n            if let Err(error)",
        mutated: "            if inactive {\n                break;\n            }\n            names |= !segment.names_synced;\n            if let Err(error)",
        found_by: LOG,
    },
    Mutant {
        name: "new names are not synced",
        file: "crates/kafka/storage/src/log.rs",
        original: "if names && !dirs.contains(&self.dir) {",
        mutated: "dirs.clear();\n        if names && self.end < 0 {",
        found_by: LOG,
    },
    Mutant {
        name: "a torn batch is taken for whole",
        file: "crates/kafka/storage/src/log/recover.rs",
        original: "header.last_offset_delta < 0 || batch.check_crc().is_err()",
        mutated: "header.last_offset_delta < 0",
        found_by: LOG,
    },
    Mutant {
        name: "a hole in the log is passed over",
        file: "crates/kafka/storage/src/log/recover.rs",
        original: "if hole && (!self.config.compact || self.has_unsynced_roll) {",
        mutated: "if hole && self.config.compact {",
        found_by: LOG,
    },
    Mutant {
        name: "small files are written in place",
        file: "crates/kafka/storage/src/disk.rs",
        original: "    disk.rename(tmp, path)?;\n",
        mutated: "    disk.open(path, OpenMode::Truncate)?.write_at(&[IoSlice::new(bytes)], 0)?;\n",
        found_by: LOG,
    },
    Mutant {
        name: "a clean end leaves the log unsynced",
        file: "crates/kafka/storage/src/log/maintain.rs",
        original: "files.iter().try_for_each(|file| unless_gone(file.sync_data())).and_then",
        mutated: "Ok(()).and_then",
        found_by: LOG,
    },
    Mutant {
        name: "sources of a clean go before what replaces them is whole",
        file: "crates/kafka/storage/src/log/clean.rs",
        original: "        let staged = segment.restage(SWAP);\n        self.fail(\"swapping in a cleaned segment\", staged)?;\n",
        mutated: "",
        found_by: CLEANER,
    },
    Mutant {
        name: "a cleaned segment is not synced",
        file: "crates/kafka/storage/src/cleaner.rs",
        original: "files.iter().try_for_each(|file| file.sync_data())?;",
        mutated: "files.clear();",
        found_by: CLEANER,
    },
    Mutant {
        name: "the cleaner's checkpoint goes before the names it speaks of",
        file: "crates/kafka/storage/src/cleaner.rs",
        original: "self.io(\"syncing\", unless_gone(self.disk.sync_dir(&self.dir)))",
        mutated: "self.io(\"syncing\", unless_gone(Ok(())))",
        found_by: CLEANER,
    },
    Mutant {
        name: "a swap that was cut off leaves what it replaces",
        file: "crates/kafka/storage/src/log/open.rs",
        original: "        remove_files(disk, dir, old)?;\n        found.logs.remove(&old);\n",
        mutated: "        _ = old;\n",
        found_by: CLEANER,
    },
    Mutant {
        name: "a segment of a compacted log is rolled over before it is durable",
        file: "crates/kafka/storage/src/log/unsynced_roll.rs",
        original: "return self.sync_records(active);",
        mutated: "return Ok(());",
        found_by: CLEANER,
    },
    Mutant {
        name: "a deleted topic's directory keeps its name",
        file: "crates/kafka/storage/src/log/maintain.rs",
        original: "self.io(\"deleting\", self.disk.rename(&self.dir, &to))?;",
        mutated: "self.io(\"deleting\", self.disk.create_dir_all(&to))?;",
        found_by: DELETION,
    },
    Mutant {
        name: "the journal is not synced",
        file: "crates/kafka/storage/src/journal.rs",
        original: "            current.file.sync_data().map_err(io::Error::other)?;\n",
        mutated: "",
        found_by: JOURNAL,
    },
    Mutant {
        name: "the name of a new journal is not synced",
        file: "crates/kafka/storage/src/journal.rs",
        original: "            self.disk.sync_dir(&self.dir)?;\n            self.current = Some(JournalFile { file,",
        mutated: "            self.current = Some(JournalFile { file,",
        found_by: JOURNAL,
    },
    Mutant {
        name: "what only the journal has is not put back",
        file: "crates/kafka/storage/src/log/open.rs",
        original: ".filter(|_| !open.clean_shutdown);",
        mutated: ".filter(|_| open.clean_shutdown);",
        found_by: JOURNAL,
    },
    Mutant {
        name: "what the journal had is put back and not synced",
        file: "crates/kafka/storage/src/log/recover.rs",
        original: "let cut = file.set_len(whole).and_then(|()| file.sync_data());",
        mutated: "let cut = file.set_len(whole);",
        found_by: JOURNAL,
    },
    Mutant {
        name: "the journal is written again before its records are in the logs",
        file: "crates/kafka/broker/partitions/src/journal.rs",
        original: "            await_synced();\n",
        mutated: "            _ = await_synced;\n",
        found_by: POWER,
    },
    Mutant {
        name: "the journals of two directories count alike",
        file: "crates/kafka/broker/partitions/src/journal.rs",
        original: "let file = (u64::from(dir) << 32) + 1;",
        mutated: "let file = u64::from(dir.min(0)) + 1;",
        found_by: POWER,
    },
    Mutant {
        name: "a log that has moved is not synced",
        file: "crates/kafka/storage/src/disk.rs",
        original: "    target.sync_data()?;\n    source.close();\n",
        mutated: "    source.close();\n",
        found_by: POWER,
    },
    Mutant {
        name: "the name of a log that has moved is not synced",
        file: "crates/kafka/broker/partitions/src/replicas/dirs.rs",
        original: ".and_then(|()| self.disk.sync_dir(target.path())).map_err(io)?;",
        mutated: ".map_err(io)?;",
        found_by: POWER,
    },
    Mutant {
        name: "of two places of a partition both stay",
        file: "crates/kafka/broker/partitions/src/replicas/strays.rs",
        original: "for other in others {",
        mutated: "for other in &others[..0] {",
        found_by: POWER,
    },
    Mutant {
        name: "the journal is written again where a log cannot be synced",
        file: "crates/kafka/broker/partitions/src/journal.rs",
        original: "            if safe {\n",
        mutated: "            if safe || *file > 0 {\n",
        found_by: POWER,
    },
];

fn all() -> impl Iterator<Item = &'static Mutant> {
    MUTANTS.iter().chain(cluster::MUTANTS).chain(jobs::MUTANTS).chain(state::MUTANTS).chain(authorization::MUTANTS)
}

/// Which mutants to try.
#[derive(Args)]
pub struct Mutants {
    /// Those whose names contain this, `cluster` for those of the cluster simulation, `jobs`, `stateful` or `acls` (default: all)
    only: Option<String>,
}

/// Applies each mutant to a copy of the tree and prints how it is found. Fails when one is not.
pub fn run(what: &Mutants) -> anyhow::Result<()> {
    let chosen: Vec<&Mutant> = all()
        .filter(|m| what.only.as_deref().is_none_or(|only| m.name.contains(only) || m.found_by.name() == only))
        .collect();
    ensure!(!chosen.is_empty(), "no mutant has that in its name");
    let folder = crate::python::cache()?.join("mutants");
    let tree = folder.join("tree");
    copy_tree(&crate::tidy::root()?, &tree)?;
    let checks: BTreeSet<Check> = chosen.iter().map(|m| m.found_by).collect();
    for found_by in checks.into_iter().filter(|check| !matches!(check, Check::Seed(_))) {
        let original = test(&tree, &folder, found_by, 0)?;
        ensure!(original.status.success(), "{} fails without a mutant:\n{}", found_by.name(), words(&original));
    }
    let mut missed = Vec::new();
    for mutant in &chosen {
        let begun = Instant::now();
        let found = make(mutant, &tree, &folder);
        let how = match &found {
            Ok(Some(how)) => how.clone(),
            Ok(None) => "NOT FOUND".to_owned(),
            Err(why) => format!("NOT TRIED: {why}"),
        };
        println!("{} ({}, {:.0} s): {how}", mutant.name, mutant.found_by.name(), begun.elapsed().as_secs_f64());
        if !matches!(found, Ok(Some(_))) {
            missed.push(mutant.name);
        }
    }
    if !missed.is_empty() {
        bail!("{} of {} mutants were not found: {}", missed.len(), chosen.len(), missed.join("; "));
    }
    println!("mutants: all {} were found", chosen.len());
    Ok(())
}

/// Applies one mutant, runs its tests and reverts it. Returns the failure message if the tests failed.
fn make(mutant: &Mutant, tree: &Path, folder: &Path) -> anyhow::Result<Option<String>> {
    let path = tree.join(mutant.file);
    let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    let places = text.matches(mutant.original).count();
    ensure!(places == 1, "{}: {} has {places} places of {:?}", mutant.name, mutant.file, mutant.original);
    fs::write(&path, text.replace(mutant.original, mutant.mutated))?;
    let tried = test(tree, folder, mutant.found_by, SEARCH_MINUTES);
    fs::write(&path, text)?;
    let tried = tried?;
    if tried.status.success() {
        return Ok(None);
    }
    let words = words(&tried);
    if let Some((seed, reason)) = words.lines().find_map(|line| line.strip_prefix("seed ")?.split_once(" failed: ")) {
        let original = test(tree, folder, Check::Seed(seed.parse()?), 0)?;
        ensure!(original.status.success(), "seed {seed} fails without the mutant too");
        return Ok(Some(format!("seed {seed}: {reason}")));
    }
    if let Some(difference) = words.lines().find(|line| line.contains("differences (recorded -> now)")) {
        return Ok(Some(difference.to_owned()));
    }
    let said = words.lines().skip_while(|line| !line.contains("panicked at")).nth(1);
    let said = said.with_context(|| format!("{}: the tests did not run:\n{words}", mutant.name))?;
    let at = words.lines().find(|line| line.contains("failed after"));
    Ok(Some([at, Some(said)].into_iter().flatten().collect::<Vec<_>>().join(": ")))
}

/// Runs a check in the copy. The cluster simulation tries further seeds for `minutes`.
fn test(tree: &Path, folder: &Path, check: Check, minutes: u32) -> anyhow::Result<Output> {
    let mut cargo = match check {
        Check::Tests(name) => crate::cargo::command(&[
            "test",
            "--quiet",
            "--package",
            "andiron-simulator",
            "--test",
            "it",
            "--",
            "--nocapture",
            name,
        ])?,
        Check::State(name) => {
            let mut cargo = crate::cargo::command(&[
                "test",
                "--quiet",
                "--package",
                "andiron-engine",
                "--features",
                "tested",
                "--test",
                "it",
            ])?;
            cargo.args(["--", "--nocapture", &format!("state::crashes::{name}")]);
            cargo
        }
        Check::Jobs => crate::cargo::command(&["test", "--quiet", "--package", "andiron-jobs"])?,
        Check::Acls(_) => {
            crate::cargo::command(&["build", "--quiet", "--package", "andiron", "--no-default-features"])?
        }
        Check::Seed(seed) => {
            let mut cargo = crate::simulate::command()?;
            cargo.args(["--jobs", "1"]);
            cargo.args(["--seed", &seed.to_string(), "--minutes", &minutes.to_string()]);
            cargo
        }
    };
    cargo.current_dir(tree).env("CARGO_TARGET_DIR", folder.join("target"));
    cargo.env("ANDIRON_SEED", SEED).env("RUST_BACKTRACE", "0").env("RUSTFLAGS", "--cap-lints warn");
    let output = cargo.output().context("starting cargo")?;
    match check {
        Check::Acls(suite) if output.status.success() => {
            compare_acls(tree, &folder.join("target/debug/andiron"), suite)
        }
        _ => Ok(output),
    }
}

fn compare_acls(tree: &Path, binary: &Path, suite: &str) -> anyhow::Result<Output> {
    let mut pytest = crate::python::command("spark-3.5")?;
    pytest.args(["-m", "pytest", "-q", "--tb=line", "-p", "no:cacheprovider"]);
    pytest.arg(format!("tests/compat/security/test_acls.py::test_andiron_authorizes_as_apache_kafka[{suite}]"));
    pytest.current_dir(tree).env("ANDIRON", binary);
    pytest.output().context("starting pytest")
}

fn words(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned() + &String::from_utf8_lossy(&output.stdout)
}

/// Copies what git knows of, and what is new, into a folder; unchanged files keep their times, so that little is built again.
fn copy_tree(root: &Path, to: &Path) -> anyhow::Result<()> {
    let listed = crate::process::output(Command::new("git").current_dir(root).args([
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ]))?;
    for name in listed.split('\0').filter(|name| !name.is_empty()) {
        let (from, to) = (root.join(name), to.join(name));
        let Ok(bytes) = fs::read(&from) else { continue };
        if fs::read(&to).ok().as_ref() != Some(&bytes) {
            fs::create_dir_all(to.parent().context("a file has a folder")?)?;
            fs::write(&to, bytes)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pattern_occurs_once_in_its_file() -> anyhow::Result<()> {
        for mutant in all() {
            let text = fs::read_to_string(crate::tidy::root()?.join(mutant.file))?;
            assert_eq!(text.matches(mutant.original).count(), 1, "{}: {}", mutant.file, mutant.name);
        }
        Ok(())
    }
}
