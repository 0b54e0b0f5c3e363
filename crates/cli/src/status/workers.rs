//! The workers of the server's queries in `andiron status`. Without workers nothing is shown.

use andiron_connect_client::QueriesClient;
use andiron_connect_client::v1::Worker;
use andiron_tools::print::print_line;
use serde_json::{Value, json};

use andiron_tools::print::table::{Cell, printable, table};

/// Empty if the call fails, as it does with Apache Spark.
pub(super) async fn list(remote: &str) -> Vec<Worker> {
    async { QueriesClient::connect(remote).await?.workers().await }.await.unwrap_or_default()
}

fn state(worker: &Worker) -> &'static str {
    if worker.cores.is_some() { "up" } else { "down" }
}

pub(super) fn print(workers: &[Worker]) {
    if workers.is_empty() {
        return;
    }
    let row = |worker: &Worker| {
        vec![
            Cell::text(&worker.address),
            Cell::text(state(worker)),
            Cell::number(worker.cores.map_or_else(|| "-".to_owned(), |cores| cores.to_string())),
            Cell::number(worker.running_tasks.to_string()),
            Cell::number(worker.started_tasks.to_string()),
        ]
    };
    print_line("");
    table(
        &["WORKER", "STATE", "CORES", "RUNNING TASKS", "STARTED TASKS"],
        &workers.iter().map(row).collect::<Vec<_>>(),
    );
    for worker in workers.iter().filter(|worker| worker.problem.is_some()) {
        print_line(printable(&format!("{} is not used: {}", worker.address, worker.problem())));
    }
}

pub(super) fn add_to_json(mut status: Value, workers: &[Worker]) -> Value {
    let one = |worker: &Worker| {
        json!({"address": worker.address, "state": state(worker), "cores": worker.cores, "problem": worker.problem,
            "runningTasks": worker.running_tasks, "startedTasks": worker.started_tasks})
    };
    if !workers.is_empty() {
        status["spark"]["workers"] = workers.iter().map(one).collect();
    }
    status
}
