//! Measured paths, each beside its peer in the same run: scripts under `benches/`, run against the release build in an
//! environment that has the peers' clients. docs/development/benchmarks.md describes them.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum};

/// One benchmark.
#[derive(Args)]
pub struct Bench {
    what: Benchmark,
    /// Another build of andiron: runs both in turns instead of the peer, and fails if this one is slower
    #[arg(long, value_name = "BINARY")]
    against: Option<PathBuf>,
    /// Options of the benchmark, if it has any; `cargo xtask bench NAME -- --help` lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Benchmark {
    /// Runs the published benchmarks, and writes the tables and the chart of docs/reference/benchmarks.md
    Report,
    /// From exec to answers on both ports, memory idle and after a first query; beside Apache Kafka and Spark Connect
    Start,
    /// Three times the flights from Kafka to Delta, beside Apache Spark 3.5 on the same topic
    Flights,
    /// producer-perf-test and consumer-perf-test, in turns with Apache Kafka
    Produce,
    /// Records of three sizes, memory and recovery; TLS; SASL with 10,000 ACLs; in turns with Apache Kafka
    Broker,
    /// share-consumer-perf-test with 1 and 50 consumers on one partition, in turns with Apache Kafka
    Share,
    /// From sending a record to reading it and to its acknowledgement, at steady rates, in turns with Apache Kafka
    Latency,
    /// Three brokers with replication: CPU per record, latency, failover, reassignment; in turns with Apache Kafka
    Cluster,
    /// Ten and thirty brokers with up to 100,000 replicas, in network namespaces: idling, failover and restarts
    Large,
    /// 5 GB in tiered storage on MinIO: a replay beside MinIO's own rate, one hour by SQL, the time to add a replica
    Tier,
    /// The cost of a request at two sizes of the cluster, beside Apache Kafka; the broker's memory under a crowd of clients
    Scale,
    /// The time of a scrape of /metrics with 10,000 partitions
    Scrape,
    /// The time of each route of the console's API with 10,000 partitions, and its cost while unused
    Console,
    /// The schema registry: schemas registered and read a second, memory with 10,000 of them
    Registry,
    /// Avro and Protobuf records decoded per second from a topic, beside Apache Spark 3.5
    Formats,
    /// One hour of a topic of 10 million records by SQL: bytes fetched and time, beside Apache Spark 3.5
    Tables,
    /// A windowed aggregation, a deduplication and four Nexmark queries, beside Apache Spark 3.5 and Apache Flink
    Stateful,
    /// 1 and 10 million keys of state: bytes per key, a small batch, a restart; in memory, spilled, and in 1 GB
    State,
    /// A plain UDF, a pandas UDF and applyInPandas over 5 million rows, beside Apache Spark 3.5; the time of a warm worker
    Udf,
    /// Rows per second into PostgreSQL and out of it, beside Apache Spark 3.5 with the JDBC driver
    Jdbc,
    /// Writes to Cassandra, MongoDB and OpenSearch, beside Apache Spark 3.5 with the original connectors
    Nosql,
    /// Sort, join, aggregation and distinct over up to 50 million rows in 2 GB, while a producer and a consumer go on
    Memory,
    /// Queries run out of memory in 1 GB and the engine process is killed, while a producer and a consumer go on
    Isolation,
    /// The 22 queries derived from TPC-H over parquet, in turns with DuckDB, Sail and Apache Spark 3.5
    Tpch,
    /// The same for the 103 queries derived from TPC-DS
    Tpcds,
    /// The same for 41 queries of ClickBench's kinds over generated web hits
    Clickbench,
    /// Aggregates, windows, sorts, joins, functions, readers and writers at two sizes, beside DuckDB or Apache Spark 3.5
    Sweep,
    /// Record to record through a query, a small batch into Delta, idle queries; beside Apache Spark 4.3
    Pipeline,
    /// Eight common kinds of streaming pipeline into Delta: rows per CPU second, beside Apache Spark 3.5
    Workloads,
    /// 10,000 scattered upserts a second into a Delta table of 10 million rows, beside MERGE in Apache Spark 3.5
    Upserts,
    /// AUTO CDC beside MERGE in Apache Spark 3.5; the time from a change to a materialized view; an idle pipeline
    Declarative,
    /// A forest and a text pipeline of pyspark.ml on a stream, beside Apache Spark 3.5 and 4.3
    Ml,
    /// Latency and CPU of the transactional Kafka sink, beside the plain one
    Sink,
    /// CPU per batch, memory, threads and files of streams over 20,000 batches
    Endurance,
    /// Three jobs on three nodes under twenty minutes of kills, pauses and partitions; the cost of idle and of busy jobs
    Jobs,
    /// Flights, a stateful aggregate and TPC-H on one and several workers of half a core; the costs of tasks and shuffles
    Distributed,
    /// Round trips, requests and bytes when stores, brokers and databases are far away, beside Apache Spark 3.5
    Far,
}

impl Benchmark {
    fn is_suite(self) -> bool {
        matches!(self, Self::Tpch | Self::Tpcds | Self::Clickbench)
    }

    /// Whether `against.py` measures it. For a suite, that is the time to plan its queries.
    fn has_pairs(self) -> bool {
        matches!(self, Self::Flights | Self::Broker | Self::Pipeline | Self::Tpch | Self::Tpcds)
    }

    /// Whether `against_queries.py` measures it.
    fn has_queries(self) -> bool {
        self.is_suite() || self == Self::Sweep
    }

    fn has_options(self) -> bool {
        matches!(
            self,
            Self::Report
                | Self::Broker
                | Self::Share
                | Self::Latency
                | Self::Cluster
                | Self::Large
                | Self::Tier
                | Self::Scale
                | Self::Formats
                | Self::Stateful
                | Self::Tpch
                | Self::Tpcds
                | Self::Clickbench
                | Self::Sweep
                | Self::Pipeline
                | Self::Workloads
                | Self::Upserts
                | Self::Declarative
                | Self::Ml
                | Self::Sink
                | Self::Endurance
                | Self::Jobs
                | Self::Distributed
                | Self::Far
        )
    }
}

/// Runs one benchmark and prints its table.
pub fn run(bench: &Bench) -> anyhow::Result<()> {
    let what = bench.what.to_possible_value().context("every benchmark has a name")?;
    let what = what.get_name();
    let has_options = if bench.against.is_some() { bench.what.has_queries() } else { bench.what.has_options() };
    if !bench.options.is_empty() && !has_options {
        bail!("{what} has no option {}", bench.options.join(" "));
    }
    if let Some(old) = &bench.against {
        return against(bench, what, old);
    }
    let binary = crate::cargo::andiron(true)?;
    if matches!(bench.what, Benchmark::Ml) {
        return ["spark-3.5", "pipeline"].into_iter().try_for_each(|requirements| {
            let mut command = crate::python::command(requirements)?;
            command.arg(crate::tidy::root()?.join("benches/ml.py")).arg(&binary).args(&bench.options);
            crate::process::run(&mut command)
        });
    }
    // Only Spark 4 has real-time mode, and Delta's sink fails there.
    let needs_spark_4 = matches!(bench.what, Benchmark::Pipeline) && !bench.options.iter().any(|part| part == "delta");
    let requirements = if needs_spark_4 { "pipeline" } else { "spark-3.5" };
    let scripts = crate::tidy::root()?.join("benches");
    let mut command = crate::python::command(requirements)?;
    match bench.what {
        suite if suite.is_suite() => command.arg(scripts.join("tpc_queries.py")).arg(what).arg(binary),
        _ => command.arg(scripts.join(format!("{what}.py"))).arg(binary),
    };
    if bench.what.has_queries() || matches!(bench.what, Benchmark::Distributed | Benchmark::Report) {
        command.env("ANDIRON_TPC_PYTHON", crate::python::environment("tpc")?);
    }
    if matches!(bench.what, Benchmark::Latency | Benchmark::Cluster | Benchmark::Report) {
        command.env("ANDIRON_LATENCY", crate::cargo::latency()?);
    }
    if matches!(bench.what, Benchmark::Report) {
        command.env("ANDIRON_PIPELINE_PYTHON", crate::python::environment("pipeline")?);
    }
    if matches!(bench.what, Benchmark::Stateful) {
        command.env("ANDIRON_FLINK_PYTHON", crate::python::environment("flink")?);
    }
    crate::process::run(command.args(&bench.options))
}

/// Runs this build and an older one in turns. With options, a suite leaves out the time to plan its queries.
fn against(bench: &Bench, what: &str, old: &Path) -> anyhow::Result<()> {
    if !bench.what.has_pairs() && !bench.what.has_queries() {
        bail!("--against measures flights, broker, pipeline, tpch, tpcds, clickbench and sweep, not {what}");
    }
    let old = old.canonicalize().with_context(|| format!("--against {}", old.display()))?;
    let binary = crate::cargo::andiron(true)?;
    let run_script = |name: &str| {
        let mut command = crate::python::command("spark-3.5")?;
        command.arg(crate::tidy::root()?.join("benches").join(name)).arg(what).arg(&binary).arg(&old);
        if bench.what.has_queries() {
            command.env("ANDIRON_TPC_PYTHON", crate::python::environment("tpc")?);
        }
        crate::process::run(command.args(&bench.options))
    };

    if bench.what.has_queries() {
        run_script("against_queries.py")?;
    }
    if bench.what.has_pairs() && bench.options.is_empty() {
        run_script("against.py")?;
    }
    Ok(())
}
