//! Which crate may use which: by their top-level folders, then in the Spark half by its layers and elsewhere by a table.
//! ARCHITECTURE.md describes them.

use std::collections::{BTreeMap, BTreeSet};

use super::connectors::CONNECTORS;

/// A crate of the workspace and the names of its normal and build dependencies.
pub struct Member {
    pub name: String,
    /// From the root of the workspace.
    pub folder: String,
    pub uses: Vec<String>,
}

/// The folders of `crates`. A crate may use the crates in its own folder and in the folders before it.
const FOLDERS: [&str; 10] =
    ["base", "wire", "replicated", "schema", "kafka", "spark", "jobs", "console", "server", "cli"];

/// The folders of `crates/spark`. A crate may use the crates in its own folder and in the folders before it.
const LAYERS: [&str; 6] = ["data", "execution", "streams", "connectors", "sql", "service"];

/// What the Spark half may use of the other crates. It reaches a broker only as a client.
const FOR_SPARK_HALF: &[&str] = &["client", "schemas", "jobs"];

/// Stands for all crates of `crates/spark` in the tables below.
const SPARK_HALF: &str = "the Spark half";

/// (crate, the crates it may use directly), outside the Spark half. Permissions are transitive.
const ALLOWED: &[(&str, &[&str])] = &[
    ("backoff", &[]),
    ("secret", &[]),
    ("java", &[]),
    ("text", &[]),
    ("protocol", &["java", "text"]),
    ("storage", &["protocol"]),
    ("tier", &["storage"]),
    ("replication", &["protocol", "backoff"]),
    ("metadata", &["replication"]),
    ("coordinator", &["metadata"]),
    ("schemas", &["java"]),
    ("registry", &["replication", "schemas"]),
    ("jobs", &["replication"]),
    ("broker-context", &["storage", "coordinator", "jobs"]),
    ("broker-partitions", &["broker-context", "registry", "tier"]),
    ("broker-quorum", &["broker-partitions"]),
    ("broker-coordinators", &["broker-quorum"]),
    ("broker-handlers", &["broker-coordinators"]),
    ("broker-admin", &["broker-handlers"]),
    ("broker", &["broker-admin"]),
    ("security", &["protocol", "secret"]),
    ("http", &["security", "backoff"]),
    ("registry-client", &["http"]),
    ("aws", &["http"]),
    ("client", &["registry-client", "aws"]),
    ("inspect", &["client", "registry"]),
    ("network", &["broker", "client"]),
    ("tools", &["inspect", "coordinator", "storage"]),
    ("console", &["inspect", "metadata", "jobs"]),
    ("job-runner", &[SPARK_HALF, "client", "jobs"]),
    ("server", &["network", "job-runner", "console"]),
    ("cli", &["server", "tools"]),
    ("simulator", &["broker", "client"]),
    ("fuzz", &["simulator", "plan"]),
    ("xtask", &[]),
];

/// Dependencies that only some crates may have.
struct Restriction {
    /// Names. That of another project's crate also counts as a prefix before a hyphen.
    dependencies: &'static [&'static str],
    users: &'static [&'static str],
    /// The crates of the Spark half that are no users, although `users` has that half.
    except: &'static [&'static str],
    reason: &'static str,
}

const RESTRICTIONS: [Restriction; 3] = [
    Restriction {
        dependencies: &["tokio", "tonic", "axum", "hyper", "reqwest"],
        users: &[
            SPARK_HALF,
            "security",
            "http",
            "aws",
            "registry-client",
            "client",
            "inspect",
            "tools",
            "console",
            "network",
            "job-runner",
            "server",
            "cli",
        ],
        except: &["plan", "values", "streaming"],
        reason: "protocol logic is sans-I/O; only the client, the console, the engine and the server may use an async runtime",
    },
    Restriction {
        dependencies: &["datafusion", "buoyant_kernel", "arrow", "parquet"],
        users: &[SPARK_HALF],
        except: &["plan", "streaming", "iceberg-metadata", "check", "connect-client", "connect"],
        reason: "DataFusion and Arrow are known to the engine's layers only, so that the broker half builds without them",
    },
    Restriction {
        dependencies: &CONNECTORS,
        users: &["engine", "job-runner"],
        except: &[],
        reason: "other crates reach a connector through the trait Connector",
    },
];

impl Member {
    fn short_name(&self) -> &str {
        // The binary's package bears the name that `cargo install` is given.
        if self.name == "andiron" { "cli" } else { self.name.strip_prefix("andiron-").unwrap_or(&self.name) }
    }

    /// The index of its top-level folder in [`FOLDERS`].
    fn level(&self) -> Option<usize> {
        let folder = self.folder.strip_prefix("crates/")?.split('/').next()?;
        FOLDERS.iter().position(|listed| *listed == folder)
    }

    /// The index of its folder in [`LAYERS`].
    fn layer(&self) -> Option<usize> {
        let (folder, _) = self.folder.strip_prefix("crates/spark/")?.split_once('/')?;
        LAYERS.iter().position(|layer| *layer == folder)
    }
}

impl Restriction {
    fn forbids(&self, member: &Member, used: &str) -> bool {
        let is_part_of = |name: &str| !name.starts_with("andiron-") && used.starts_with(&format!("{name}-"));
        let is_restricted = self.dependencies.iter().any(|name| used == *name || is_part_of(name));
        let is_of_half = member.layer().is_some() && !self.except.contains(&member.short_name());
        let is_user = self.users.contains(&member.short_name()) || (is_of_half && self.users.contains(&SPARK_HALF));
        is_restricted && !is_user
    }
}

/// Returns a message for every forbidden dependency.
pub fn check(members: &[Member]) -> Vec<String> {
    let table: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    let mut refusals = Vec::new();
    for member in members {
        let name = member.short_name();
        if member.folder.starts_with("crates/") && member.level().is_none() {
            refusals
                .push(format!("{} is in no known top-level folder (xtask/src/tidy/dependencies.rs)", member.folder));
        }
        let direct = if member.layer().is_some() { Some(FOR_SPARK_HALF) } else { table.get(name).copied() };
        let Some(direct) = direct else {
            refusals.push(format!(
                "crate {name} is in no layer of crates/spark, and not in the table of dependencies (xtask/src/tidy/dependencies.rs)"
            ));
            continue;
        };

        let allowed = reach(&table, direct);
        for used in &member.uses {
            let ours = members.iter().find(|other| other.name == *used);
            refusals.extend(ours.and_then(|other| refusal(member, other, &allowed)));
            for restriction in RESTRICTIONS.iter().filter(|restriction| restriction.forbids(member, used)) {
                refusals.push(format!("{name} depends on {used}: {}", restriction.reason));
            }
        }
    }
    refusals
}

/// Why one of our crates may not use another. `allowed` is what the table gives it.
fn refusal(member: &Member, used: &Member, allowed: &BTreeSet<&str>) -> Option<String> {
    let name = member.short_name();
    let other = used.short_name();
    if let (Some(own), Some(level)) = (member.level(), used.level())
        && level > own
    {
        return Some(format!("{name} in {} uses {other} in the higher folder {}", FOLDERS[own], FOLDERS[level]));
    }
    match (member.layer(), used.layer()) {
        (Some(own), Some(layer)) if layer > own => {
            Some(format!("{name} in {} uses {other} in the higher layer {}", LAYERS[own], LAYERS[layer]))
        }
        (Some(_), Some(_)) => None,
        (None, Some(_)) if allowed.contains(SPARK_HALF) => None,
        _ if allowed.contains(other) => None,
        _ => Some(format!("{name} uses {other}, which the table of dependencies does not allow")),
    }
}

fn reach<'a>(table: &BTreeMap<&'a str, &'a [&'a str]>, from: &[&'a str]) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    let mut todo: Vec<&str> = from.to_vec();
    while let Some(next) = todo.pop() {
        if seen.insert(next) {
            todo.extend(table.get(next).copied().unwrap_or_default());
        }
    }
    seen
}
