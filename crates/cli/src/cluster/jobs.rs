//! The jobs on brokers that are drained. Their coordinator moves them; the command checks that it can, and waits.

use std::time::{Duration, Instant};

use andiron_client::Admin;
use andiron_jobs::api::{JobStatus, State};
use andiron_protocol::topic::JOBS_TOPIC;
use andiron_tools::commands::cluster::Drain;
use andiron_tools::print::print_line;
use anyhow::{Context as _, bail, ensure};

use crate::jobs::client::JobsClient;
use crate::status::Server;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const WAIT_MAX: Duration = Duration::from_secs(120);

const UNKNOWN: &str = "cannot list the jobs (name a server with --remote, or go on with --ignore-jobs)";

pub(super) struct DrainedJobs<'a> {
    client: JobsClient,
    nodes: &'a [i32],
}

impl<'a> DrainedJobs<'a> {
    /// Fails if a job cannot leave its node. `None` if there is no job to wait for.
    pub(super) async fn check(server: &Server, admin: &Admin, drain: &'a Drain) -> anyhow::Result<Option<Self>> {
        if drain.ignore_jobs || !may_have_jobs(admin, &drain.brokers).await? {
            return Ok(None);
        }
        let client = JobsClient::new(server).await.context(UNKNOWN)?;
        let mut jobs = DrainedJobs { client, nodes: &drain.brokers };
        for job in jobs.remaining().await? {
            print_line(format_args!("The job {} leaves node {}.", job.name, job.node));
        }
        for job in jobs.client.list().await.context(UNKNOWN)? {
            if drain.brokers.contains(&job.node) && !job.is_movable {
                print_line(format_args!(
                    "The job {} is done. To run it on another node, remove it and submit it again.",
                    job.name
                ));
            }
        }
        Ok(Some(jobs))
    }

    pub(super) async fn wait(mut self) -> anyhow::Result<()> {
        let began = Instant::now();
        while let Some(JobStatus { name, node, .. }) = self.remaining().await?.first() {
            ensure!(
                began.elapsed() < WAIT_MAX,
                "the job {name} is still on node {node}: it is starting or rewinding, it is a script that ends by itself or has \
                 a query without a checkpoint, or no other node runs jobs and shares its folders; see `andiron jobs`, and repeat this command"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The jobs that run on the nodes, or are about to.
    async fn remaining(&mut self) -> anyhow::Result<Vec<JobStatus>> {
        let mut jobs = self.client.list().await.context(UNKNOWN)?;
        jobs.retain(|job| self.nodes.contains(&job.node) && (job.state != State::Done || job.schedule.is_some()));
        if let Some(JobStatus { name, node, .. }) = jobs.iter().find(|job| !job.is_movable) {
            bail!(
                "the job {name} cannot leave node {node}, because it has local files or no streaming query; remove it, or go on \
                 with --ignore-jobs"
            );
        }
        if let Some(JobStatus { name, node, .. }) = jobs.iter().find(|job| job.unused.iter().any(|it| !it.is_shared)) {
            bail!(
                "the job {name} cannot leave node {node}, because an earlier version had a query with local files; run \
                 `andiron jobs forget {name}` if that is gone for good, or go on with --ignore-jobs"
            );
        }
        if let Some(JobStatus { name, node, .. }) = jobs.iter().find(|job| job.has_unshared_folders) {
            bail!(
                "the job {name} cannot leave node {node}, because no other node has its folders in andiron.query.shared.paths; \
                 add them, or go on with --ignore-jobs"
            );
        }
        jobs.retain(|job| !matches!(job.state, State::Stopped | State::Done | State::SetAside));
        Ok(jobs)
    }
}

/// A broker without Spark Connect has none, so its drain needs no token.
async fn may_have_jobs(admin: &Admin, nodes: &[i32]) -> anyhow::Result<bool> {
    if !admin.list_topics().await?.iter().any(|topic| topic.name == JOBS_TOPIC) {
        return Ok(false);
    }
    for node in nodes {
        let port = admin.describe_broker_config(*node, andiron_server::SPARK_CONNECT_PORT).await;
        if !matches!(port, Ok(Some(port)) if port.is_empty()) {
            return Ok(true);
        }
    }
    Ok(false)
}
