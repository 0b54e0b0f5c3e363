//! Which crate may use which. Permissions are transitive. ARCHITECTURE.md describes the crates.

use std::collections::{BTreeMap, BTreeSet};

/// A crate of the workspace and the names of its normal and build dependencies.
pub struct Member {
    pub name: String,
    pub uses: Vec<String>,
}

/// (crate, the crates it may use directly).
const ALLOWED: &[(&str, &[&str])] = &[
    ("backoff", &[]),
    ("secret", &[]),
    ("java", &[]),
    ("protocol", &["java"]),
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
    ("client", &["registry-client"]),
    ("dead-letters", &["client"]),
    ("network", &["broker", "client"]),
    ("serdes", &["registry", "registry-client"]),
    ("tools", &["dead-letters", "serdes", "coordinator", "storage"]),
    ("console", &["serdes", "metadata", "dead-letters", "jobs"]),
    ("plan", &[]),
    ("streaming", &["java"]),
    ("values", &["java", "plan", "secret"]),
    ("codecs", &["values", "schemas", "registry-client"]),
    ("python", &["codecs", "streaming"]),
    ("function-def", &["values"]),
    ("variant", &["function-def", "codecs"]),
    ("xml", &["variant"]),
    ("sketches", &["function-def"]),
    ("traversal", &[]),
    ("functions", &["traversal", "python", "xml", "sketches"]),
    ("aggregates", &["functions"]),
    ("plan-codec", &["aggregates"]),
    ("operators", &["plan-codec"]),
    ("planner", &["operators"]),
    ("distributed", &["planner"]),
    ("store", &["values", "security", "backoff"]),
    ("state", &["store"]),
    ("connectors", &["planner", "store", "streaming", "client"]),
    ("files", &["connectors"]),
    ("dml", &["connectors"]),
    ("delta-log", &["files"]),
    ("delta", &["delta-log", "dml"]),
    ("iceberg-metadata", &["codecs", "store"]),
    ("iceberg-catalog", &["iceberg-metadata"]),
    ("iceberg", &["iceberg-catalog", "files", "dml"]),
    ("jdbc", &["connectors"]),
    ("topics", &["connectors"]),
    ("nosql", &["connectors"]),
    ("catalog", &["connectors"]),
    ("names", &["aggregates"]),
    ("strings", &["planner", "names"]),
    ("coercion", &["functions"]),
    ("rewrites", &["planner"]),
    ("routines", &["catalog", "rewrites"]),
    ("expressions", &["routines", "strings", "coercion", "names"]),
    ("resolver", &["expressions"]),
    ("ml", &["function-def", "store"]),
    ("stateful", &["planner", "state", "streaming"]),
    ("engine", &["resolver", "delta", "iceberg", "jdbc", "topics", "nosql", "stateful", "distributed", "ml", "jobs"]),
    ("connect-client", &["codecs", "client", "jobs"]),
    ("connect", &["engine", "connect-client"]),
    ("job-runner", &["connect"]),
    ("server", &["network", "job-runner", "console"]),
    ("cli", &["server", "tools"]),
    ("simulator", &["broker", "client", "plan", "streaming"]),
    ("fuzz", &["simulator"]),
    ("xtask", &[]),
];

/// Restricted dependencies: (names or prefixes, the crates that may use them, the reason).
const RESTRICTED: [(&[&str], &[&str], &str); 2] = [
    (
        &["tokio", "tonic", "axum", "hyper", "reqwest"],
        &[
            "security",
            "http",
            "registry-client",
            "client",
            "dead-letters",
            "tools",
            "console",
            "codecs",
            "python",
            "functions",
            "aggregates",
            "operators",
            "planner",
            "distributed",
            "store",
            "state",
            "stateful",
            "connectors",
            "files",
            "delta-log",
            "delta",
            "iceberg-metadata",
            "iceberg-catalog",
            "iceberg",
            "jdbc",
            "topics",
            "nosql",
            "resolver",
            "engine",
            "network",
            "connect-client",
            "connect",
            "job-runner",
            "server",
            "cli",
        ],
        "protocol logic is sans-I/O; only the client, the console, the engine and the server may use an async runtime",
    ),
    (
        &["datafusion", "buoyant_kernel", "arrow", "parquet", "ballista"],
        &[
            "values",
            "coercion",
            "strings",
            "catalog",
            "routines",
            "rewrites",
            "sketches",
            "xml",
            "variant",
            "function-def",
            "codecs",
            "python",
            "functions",
            "aggregates",
            "traversal",
            "plan-codec",
            "operators",
            "planner",
            "distributed",
            "store",
            "state",
            "stateful",
            "connectors",
            "dml",
            "files",
            "delta-log",
            "delta",
            "iceberg",
            "jdbc",
            "topics",
            "nosql",
            "ml",
            "expressions",
            "resolver",
            "engine",
        ],
        "DataFusion and Arrow are known to the engine's layers only, so that the broker half builds without them",
    ),
];

/// Returns a message for every forbidden dependency.
pub fn check(members: &[Member]) -> Vec<String> {
    let table: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    let mut refusals = Vec::new();
    for member in members {
        let short_name = short_name(&member.name);
        let Some(direct) = table.get(short_name) else {
            refusals.push(format!(
                "crate {short_name} is not in the table of dependencies (xtask/src/tidy/dependencies.rs); say what it may use"
            ));
            continue;
        };
        let allowed = reach(&table, direct);
        for used in &member.uses {
            if let Some(other) = used.strip_prefix("andiron-")
                && !allowed.contains(other)
            {
                refusals.push(format!("{short_name} uses {other}, which the table of dependencies does not allow"));
            }
            for (names, crates, why) in RESTRICTED {
                if names.iter().any(|n| used == n || used.starts_with(&format!("{n}-")))
                    && !crates.contains(&short_name)
                {
                    refusals.push(format!("{short_name} depends on {used}: {why}"));
                }
            }
        }
    }
    refusals
}

fn short_name(package: &str) -> &str {
    // The binary's package bears the name that `cargo install` is given.
    if package == "andiron" { "cli" } else { package.strip_prefix("andiron-").unwrap_or(package) }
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
