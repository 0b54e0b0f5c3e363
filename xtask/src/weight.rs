//! `cargo xtask weight`: what a cold build costs. A wrapper around rustc records each compilation.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::Context as _;
use clap::Args;

/// Runs its arguments, and leaves two files in `$WEIGHT_LOG`: the arguments, written at the start, and the seconds on the clock, in user
/// space and in the kernel. Cargo passes its job server in low descriptors.
const WRAPPER: &str = r#"#!/usr/bin/env bash
log=$(mktemp "$WEIGHT_LOG/XXXXXXXX")
printf '%s\n' "$@" > "$log"
TIMEFORMAT='%R %U %S'
{ time "$@" 2>&200 200>&-; } 200>&2 2> "$log.time"
"#;

#[derive(Args)]
pub struct Weight {
    /// Measure the build of `cargo install`, not that of `make demo`
    #[arg(long)]
    release: bool,
    /// How many crates to list
    #[arg(long, default_value_t = 40)]
    top: usize,
}

/// One run of rustc. Times are in seconds.
#[derive(Debug, Default)]
struct Unit {
    name: String,
    cpu: f64,
    /// The time on the clock, less the time spent waiting for a core.
    duration: f64,
    /// The part of `duration` until the crate's metadata was written, after which dependent libraries start.
    metadata: f64,
    /// Whether it is linked, and so waits for the machine code of all crates below it.
    is_linked: bool,
    /// The ids of the units that it uses.
    uses: Vec<String>,
}

/// Units by their id, the hash in the names of their files.
type Units = BTreeMap<String, Unit>;

pub fn run(weight: &Weight) -> anyhow::Result<()> {
    let target = cargo_metadata::MetadataCommand::new().no_deps().exec()?.target_directory.join("weight");
    let (target, _) = (target.as_std_path(), fs::remove_dir_all(&target));
    let (wrapper, log, total_log) = (target.join("wrapper"), target.join("rustc"), target.join("cargo"));
    [&log, &total_log].into_iter().try_for_each(fs::create_dir_all)?;
    fs::write(&wrapper, WRAPPER)?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;

    crate::process::run(&mut crate::cargo::command(&["fetch", "--locked"])?)?;
    let cargo = crate::cargo::build_of_andiron(weight.release)?;
    let mut timed = Command::new(&wrapper);
    timed.arg("env").arg(format!("WEIGHT_LOG={}", log.display())).arg(cargo.get_program()).args(cargo.get_args());
    for (name, value) in cargo.get_envs() {
        match value {
            Some(value) => timed.env(name, value),
            None => timed.env_remove(name),
        };
    }
    timed.env("WEIGHT_LOG", &total_log).env("RUSTC_WRAPPER", &wrapper).env("CARGO_TARGET_DIR", target);
    let began = Instant::now();
    crate::process::run(timed.current_dir(crate::tidy::root()?))?;
    let elapsed = began.elapsed().as_secs_f64();

    let units = read(&log)?;
    let total: f64 = read(&total_log)?.values().map(|cargo| cargo.cpu).sum();
    print_crates(&units, total, weight.top);
    let (seconds, path) = critical_path(&units);
    let binary = target.join(if weight.release { "release" } else { "debug" }).join("andiron");
    println!("\ntotal          {:.1} CPU minutes, {:.1} on the clock", total / 60.0, elapsed / 60.0);
    println!("critical path  {:.1} minutes without C code: {}", seconds / 60.0, path.join(" > "));
    println!("binary         {:.0} MB, {}", fs::metadata(&binary)?.len() as f64 / 1e6, binary.display());
    Ok(())
}

fn read(log: &Path) -> anyhow::Result<Units> {
    let mut units = Units::new();
    for entry in fs::read_dir(log)? {
        let path = entry?.path();
        if path.extension().is_none() {
            let (id, unit) = read_unit(&path).with_context(|| format!("reading {}", path.display()))?;
            units.insert(id, unit);
        }
    }
    Ok(units)
}

fn read_unit(path: &Path) -> anyhow::Result<(String, Unit)> {
    // The decimal separator is that of the locale.
    let times = fs::read_to_string(path.with_extension("time"))?.replace(',', ".");
    let times: Vec<f64> = times.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
    let [elapsed, user, kernel] = times[..] else { anyhow::bail!("expected three times") };

    let arguments = fs::read_to_string(path)?;
    let arguments: Vec<&str> = arguments.lines().collect();
    let values = |option| arguments.windows(2).filter(move |pair| pair[0] == option).map(|pair| pair[1]);
    let name = values("--crate-name").next().unwrap_or_default();
    let id = values("-C").find_map(|option| option.strip_prefix("extra-filename=-")).unwrap_or_default();
    let uses = values("--extern").filter_map(|file| Some(file.rsplit_once('-')?.1.split('.').next()?.to_owned()));

    let began = path.metadata()?.modified()?;
    let metadata = Path::new(values("--out-dir").next().unwrap_or_default()).join(format!("lib{name}-{id}.rmeta"));
    let until_metadata = metadata.metadata().and_then(|file| file.modified()).ok();
    let until_metadata = until_metadata.map(|time| time.duration_since(began).unwrap_or_default().as_secs_f64());

    let (cpu, duration) = (user + kernel, elapsed.min(user + kernel));
    let unit = Unit {
        name: name.replace('_', "-"),
        cpu,
        duration,
        metadata: duration * until_metadata.map_or(1.0, |seconds| (seconds / elapsed).min(1.0)),
        is_linked: until_metadata.is_none(),
        uses: uses.collect(),
    };
    Ok((id.to_owned(), unit))
}

fn print_crates(units: &Units, total: f64, top: usize) {
    let mut by_name: BTreeMap<&str, f64> = BTreeMap::new();
    for unit in units.values() {
        *by_name.entry(&unit.name).or_default() += unit.cpu;
    }
    let mut crates: Vec<_> = by_name.into_iter().collect();
    crates.sort_by(|a, b| b.1.total_cmp(&a.1));

    let sum = |crates: &[(&str, f64)], prefixes: &[&str]| -> f64 {
        let selected = crates.iter().filter(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        selected.map(|(_, cpu)| cpu).sum()
    };
    let row = |name: &str, seconds: f64| println!("{seconds:>11.0}  {name}");
    let (largest, rest) = crates.split_at(top.min(crates.len()));
    println!("\nCPU seconds  crate");
    largest.iter().for_each(|(name, seconds)| row(name, *seconds));
    row(&format!("{} more crates", rest.len()), sum(rest, &[""]));
    row("C code, other build scripts and cargo", total - sum(&crates, &[""]));

    println!();
    row("all of ours", sum(&crates, &["andiron"]));
    row("all of DataFusion", sum(&crates, &["datafusion"]));
    row("all of Arrow and Parquet", sum(&crates, &["arrow", "parquet"]));
}

/// A point in a build on any number of cores: its second, and the crates that led to it.
type Chain<'a> = (f64, Vec<&'a str>);

/// When a unit's metadata is ready, and when the machine code of it and of all below it is.
#[derive(Clone, Default)]
struct Ready<'a> {
    metadata: Chain<'a>,
    code: Chain<'a>,
}

/// The length of the build on any number of cores, and the crates that make it so long.
fn critical_path(units: &Units) -> Chain<'_> {
    let mut known = BTreeMap::new();
    units.keys().map(|id| ready(id, units, &mut known).code).fold(Chain::default(), later)
}

fn ready<'a>(id: &'a str, units: &'a Units, known: &mut BTreeMap<&'a str, Ready<'a>>) -> Ready<'a> {
    let (Some(unit), None) = (units.get(id), known.get(id)) else { return known.get(id).cloned().unwrap_or_default() };
    let below = unit
        .uses
        .iter()
        .map(|used| ready(used, units, known))
        .fold(Ready::default(), |a, b| Ready { metadata: later(a.metadata, b.metadata), code: later(a.code, b.code) });

    let (start, path) = if unit.is_linked { below.code.clone() } else { below.metadata };
    let path = [&path[..], &[&unit.name[..]]].concat();
    let code = later(below.code, (start + unit.duration, path.clone()));
    let ready = Ready { metadata: (start + unit.metadata, path), code };
    known.insert(id, ready.clone());
    ready
}

fn later<'a>(a: Chain<'a>, b: Chain<'a>) -> Chain<'a> {
    if b.0 > a.0 { b } else { a }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_waits_for_metadata_and_a_program_for_all_machine_code() {
        let unit = |name: &str, metadata: f64, duration: f64, uses: &[&str]| {
            let uses = uses.iter().map(|used| (*used).to_owned()).collect();
            let is_linked = metadata == duration;
            (name.to_owned(), Unit { name: name.to_owned(), duration, metadata, is_linked, uses, ..Unit::default() })
        };
        let build = |high: f64| {
            Units::from([
                unit("low", 1.0, 10.0, &[]),
                unit("high", 2.0, high, &["low"]),
                unit("bin", 3.0, 3.0, &["high"]),
            ])
        };
        assert_eq!(critical_path(&build(4.0)), (13.0, vec!["low", "bin"]));
        assert_eq!(critical_path(&build(20.0)), (24.0, vec!["low", "high", "bin"]));
    }
}
