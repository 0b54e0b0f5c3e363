//! Moves of replicas between the log directories of a broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use andiron_client::{Admin, AdminError, TopicPartition};
use andiron_java::hash::hash_order;
use andiron_protocol::error::ErrorCode;

use super::plan::Replica;
use super::{failed, joined, plural};
use crate::failure::JavaException;
use crate::print::print_line;

/// The pause before retrying a broker that does not have a replica yet.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A replica's current log directory, and the one that it is moving to.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Dirs {
    pub(super) current: Option<String>,
    future: Option<String>,
}

/// Asks the brokers for the log directories of replicas.
pub(super) async fn dirs(
    admin: &Admin,
    replicas: impl Iterator<Item = &Replica>,
) -> Result<BTreeMap<Replica, Dirs>, JavaException> {
    let mut found: BTreeMap<Replica, Dirs> = replicas.map(|replica| (replica.clone(), Dirs::default())).collect();
    let brokers: BTreeSet<i32> = found.keys().map(|replica| replica.broker).collect();
    for broker in brokers {
        let described = admin.describe_log_dirs(broker).await.map_err(|error| match error {
            AdminError::TimedOut { last, determinacy, .. } => {
                JavaException::execution(AdminError::TimedOut { call: "describeReplicaLogDirs", last, determinacy })
            }
            error => JavaException::execution(error),
        })?;
        for dir in described {
            for replica in dir.replicas {
                if let Some(dirs) = found.get_mut(&Replica::new(&replica.partition, broker)) {
                    let slot = if replica.is_future { &mut dirs.future } else { &mut dirs.current };
                    *slot = Some(dir.path.clone());
                }
            }
        }
    }
    Ok(found)
}

/// Each replica with its target directory and its actual directories.
pub(super) type States = Vec<(Replica, String, Dirs)>;

pub(super) async fn states(admin: &Admin, targets: &BTreeMap<Replica, String>) -> Result<States, JavaException> {
    let mut found = dirs(admin, targets.keys()).await?;
    let state = |(replica, target): (&Replica, &String)| {
        (replica.clone(), target.clone(), found.remove(replica).unwrap_or_default())
    };
    Ok(targets.iter().map(state).collect())
}

/// Whether a replica is still moving. One whose directory is unknown counts as moving.
pub(super) fn any_in_progress(states: &States) -> bool {
    states.iter().any(|(_, _, dirs)| dirs.current.is_none() || dirs.future.is_some())
}

/// The status line of each replica, optionally of one partition only.
pub(super) fn status_lines(states: &States, partition: Option<&TopicPartition>) -> Vec<String> {
    let wanted = |state: &&(Replica, String, Dirs)| partition.is_none_or(|wanted| state.0.partition == *wanted);
    states.iter().filter(wanted).map(|(replica, target, dirs)| status_line(replica, target, dirs)).collect()
}

fn status_line(replica: &Replica, target: &str, dirs: &Dirs) -> String {
    let on = format!("Partition {} on broker {}", replica.partition, replica.broker);
    match (&dirs.current, &dirs.future) {
        (None, _) => format!(
            "Partition {} is not found in any live log dir on broker {}. There is likely an offline log directory on the broker.",
            replica.partition, replica.broker
        ),
        (Some(_), Some(future)) if future == target => {
            format!("Reassignment of replica {replica} is still in progress.")
        }
        (Some(_), Some(future)) => format!("{on} is being moved to log dir {future} instead of {target}."),
        (Some(current), None) if current == target => {
            format!("Reassignment of replica {replica} completed successfully.")
        }
        (Some(current), None) => format!("{on} is not being moved from log dir {current} to {target}."),
    }
}

/// The moves that cancel those in progress: each moving replica with its current directory.
pub(super) fn rollback(states: &States) -> BTreeMap<Replica, String> {
    let rollback = |(replica, _, dirs): &(Replica, String, Dirs)| {
        Some((replica.clone(), dirs.current.clone().filter(|_| dirs.future.is_some())?))
    };
    states.iter().filter_map(rollback).collect()
}

/// Starts the moves, and retries until the timeout for replicas that a broker does not have yet.
pub(super) async fn execute(
    admin: &Admin,
    mut pending: BTreeMap<Replica, String>,
    timeout_ms: i64,
) -> Result<(), JavaException> {
    let start = Instant::now();
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    loop {
        for replica in start_moves(admin, &pending).await? {
            let dir = pending.remove(&replica).unwrap_or_default();
            print_line(format_args!(
                "Successfully started moving log directory to {dir} for replica {} with broker {} ",
                replica.partition, replica.broker
            ));
        }
        if pending.is_empty() {
            return Ok(());
        }
        if start.elapsed() >= timeout {
            let (s, names) = (plural(pending.len()), joined(pending.keys(), ","));
            return Err(JavaException::terse(format!(
                "Timed out before log directory move{s} could be started for: {names}"
            )));
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Requests the moves once, and returns the replicas whose move has started.
async fn start_moves(admin: &Admin, pending: &BTreeMap<Replica, String>) -> Result<BTreeSet<Replica>, JavaException> {
    let brokers: BTreeSet<i32> = pending.keys().map(|replica| replica.broker).collect();
    let mut outcomes: Vec<(Replica, Option<JavaException>)> = Vec::new();
    for broker in brokers {
        let on_broker = pending.iter().filter(|(replica, _)| replica.broker == broker);
        let on_broker: Vec<(TopicPartition, String)> =
            on_broker.map(|(replica, dir)| (replica.partition.clone(), dir.clone())).collect();
        match admin.alter_replica_log_dirs(broker, &on_broker).await {
            Ok(results) => outcomes.extend(results.into_iter().filter_map(|(partition, code)| {
                let failure = (!code.is_none()).then(|| JavaException::from_code(code, ""));
                (code != ErrorCode::ReplicaNotAvailable).then(|| (Replica::new(&partition, broker), failure))
            })),
            Err(error) => {
                let exception = JavaException::from(error);
                outcomes.extend(on_broker.iter().map(|(p, _)| (Replica::new(p, broker), Some(exception.clone()))));
            }
        }
    }

    let mut started = BTreeSet::new();
    for (replica, failure) in hash_order(outcomes, |(replica, _)| replica.hash()) {
        match failure {
            None => started.insert(replica),
            Some(failure) => {
                let cause = Some(Box::new(failure.in_execution_exception()));
                return Err(JavaException { cause, ..failed(format!("Failed to alter dir for {replica}")) });
            }
        };
    }
    Ok(started)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_has_its_status_line() {
        let replica = Replica::new(&TopicPartition::new("t", 0), 1);
        let status = |current: Option<&str>, future: Option<&str>| {
            let dirs = Dirs { current: current.map(str::to_owned), future: future.map(str::to_owned) };
            let states = vec![(replica.clone(), "/b".to_owned(), dirs)];
            (status_line(&replica, "/b", &states[0].2), any_in_progress(&states), rollback(&states).len())
        };
        let completed = "Reassignment of replica t-0-1 completed successfully.".to_owned();
        assert_eq!(status(Some("/b"), None), (completed, false, 0));
        let in_progress = "Reassignment of replica t-0-1 is still in progress.".to_owned();
        assert_eq!(status(Some("/a"), Some("/b")), (in_progress, true, 1));
        let elsewhere = "Partition t-0 on broker 1 is being moved to log dir /c instead of /b.".to_owned();
        assert_eq!(status(Some("/a"), Some("/c")), (elsewhere, true, 1));
        let not_moving = "Partition t-0 on broker 1 is not being moved from log dir /a to /b.".to_owned();
        assert_eq!(status(Some("/a"), None), (not_moving, false, 0));
        assert!(
            status(None, None).0.starts_with("Partition t-0 is not found in any live log dir on broker 1. There is ")
        );
    }
}
