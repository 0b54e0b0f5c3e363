//! The series of jobs, which their coordinator reports, and of what each replica keeps for them. A job's label is `job_name`,
//! because Prometheus sets `job` itself.

use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_broker_partitions::topics::MetadataCache;
use andiron_jobs::api::{JobStatus, State};
use andiron_jobs::definition::Mirror;

pub(super) fn write(jobs: &[JobStatus], out: &mut Exposition) {
    let jobs: Vec<_> = jobs.iter().map(|job| (Labels::of("job_name", &job.name), job)).collect();
    let states = jobs.iter().flat_map(|(labels, job)| {
        State::ALL.map(|state| (labels.and("state", state.name()), u8::from(state == job.state)))
    });
    out.gauge("andiron_job_state", "Whether a job is in this state.").series(states);
    out.gauge("andiron_job_stalled", "Whether a batch of a job takes unusually long.")
        .series(jobs.iter().map(|(labels, job)| (labels, u8::from(job.is_stalled))));
    out.gauge("andiron_job_node", "Id of the node on which a job runs or ran last.")
        .series(jobs.iter().map(|(labels, job)| (labels, job.node)));
    out.counter("andiron_job_restarts_total", "Runs of a job's current version that failed or were lost.")
        .series(jobs.iter().map(|(labels, job)| (labels, job.restarts)));
    let has_lost = |job: &JobStatus| job.error.as_ref().is_some_and(|it| it.text.starts_with(Mirror::LOST_CHANGES));
    out.gauge("andiron_job_lost_changes", "Whether a job's last error is a dead letter of a database's change.")
        .series(jobs.iter().map(|(labels, job)| (labels, u8::from(has_lost(job)))));
}

pub(super) fn write_holds(snapshot: &MetadataCache, out: &mut Exposition) {
    let rows: Vec<_> = (snapshot.partitions().filter_map(|partition| partition.retention_hold()))
        .map(|(hold, overruns)| (Labels::of("topic", &hold.topic).and("partition", hold.partition), hold, overruns))
        .collect();
    let held = rows.iter().map(|(labels, hold, _)| {
        (hold.job.as_ref().map_or_else(|| labels.clone(), |job| labels.and("job_name", job)), hold.held_bytes)
    });
    out.gauge("andiron_retention_held_bytes", "Bytes that a replica keeps only for jobs.").series(held);
    out.gauge("andiron_retention_limit_bytes", "Most bytes that a replica keeps for jobs.")
        .series(rows.iter().map(|(labels, hold, _)| (labels, hold.limit_bytes)));
    out.counter("andiron_retention_overruns_total", "Times that retention or compaction passed a job at the limit.")
        .series(rows.iter().map(|(labels, _, overruns)| (labels, overruns)));
}
