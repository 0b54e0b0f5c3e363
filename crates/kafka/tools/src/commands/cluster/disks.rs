//! `andiron cluster balance --disks`: moves replicas between the log directories of each broker, one at a time.

use andiron_client::{Admin, TopicPartition};
use andiron_metadata::balance::disks::{self, Disk};
use andiron_metadata::balance::planner::{self, Limit};
use andiron_metadata::balance::{partition_obstacle, room};
use anyhow::{Result, bail, ensure};

use super::run::POLL_INTERVAL;
use super::survey::{Directory, Survey};
use crate::print::print_line;
use crate::print::table::bytes;

pub(super) async fn balance(admin: &Admin, survey: &Survey, is_dry_run: bool) -> Result<()> {
    let settings = survey.settings();
    ensure!(!settings.is_busy(), "the balancer is moving replicas; `andiron cluster balance` waits for it");
    if let Some(obstacle) = partition_obstacle(&survey.image, &settings) {
        bail!("nothing can move while {obstacle}");
    }

    let mut has_moves = false;
    for dirs in survey.dirs.chunk_by(|a, b| a.broker == b.broker) {
        let layout = disks::layout(dirs.iter().map(disk).collect(), &settings);
        for change in planner::plan(&layout, settings.tolerance, Limit::NONE).changes {
            let Directory { broker, content, .. } = &dirs[change.to[0] as usize];
            let size = bytes(change.bytes as i64);
            print_line(format_args!("Broker {broker}: {}-{} ({size}) to {}", change.topic, change.index, content.path));
            if !is_dry_run {
                move_replica(admin, *broker, TopicPartition::new(&*change.topic, change.index), &content.path).await?;
            }
            has_moves = true;
        }
    }
    if !has_moves {
        print_line("No replica needs to move.");
    }
    Ok(())
}

fn disk(dir: &Directory) -> Disk {
    let mut replicas = Vec::new();
    for replica in dir.content.replicas.iter().filter(|replica| !replica.is_future) {
        let topic: &str = &replica.partition.topic;
        replicas.push((topic.into(), replica.partition.partition, u64::try_from(replica.size).unwrap_or(0)));
    }
    let room = dir.space.as_ref().and_then(|space| room(space.total, space.usable));
    Disk { is_cordoned: dir.is_cordoned, room, replicas }
}

async fn move_replica(admin: &Admin, broker: i32, partition: TopicPartition, path: &str) -> Result<()> {
    for (_, error) in admin.alter_replica_log_dirs(broker, &[(partition.clone(), path.to_owned())]).await? {
        ensure!(error.is_none(), "broker {broker} refuses the move: {}", error.message());
    }
    loop {
        let dirs = match admin.describe_log_dirs(broker).await {
            // The broker does not answer while the move blocks the replica.
            Err(andiron_client::AdminError::TimedOut { .. }) if is_running(admin, broker).await? => continue,
            dirs => dirs?,
        };
        let mut replicas = dirs.iter().filter(|dir| dir.path == path).flat_map(|dir| &dir.replicas);
        match replicas.find(|replica| replica.partition == partition) {
            Some(replica) if replica.is_future => tokio::time::sleep(POLL_INTERVAL).await,
            Some(_) => return Ok(()),
            None => bail!("broker {broker} has not completed the move; see its log"),
        }
    }
}

async fn is_running(admin: &Admin, broker: i32) -> Result<bool> {
    Ok(admin.describe_cluster(false).await?.brokers.iter().any(|(running, _)| running.id == broker))
}
