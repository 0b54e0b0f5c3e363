//! `andiron jobs rewind`: plans the rewinds of all named jobs together, and then carries them out one after another.

use andiron_jobs::api::{Request, Response, RewindPlan, State};
use andiron_jobs::job::{Rewind, RewindMode};
use andiron_tools::print::{print_json, print_line};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde_json::json;

use super::client::{JobsClient, new_id, unexpected};
use super::{output, time};

#[derive(Debug, Args)]
pub(super) struct RewindJobs {
    /// Names of the jobs, in any order
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// A time such as 2026-01-31T08:00:00Z, without a zone in this machine's; a duration before now, such as 2h; or start
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    #[arg(required_unless_present = "full_refresh")]
    to: Option<i64>,
    /// Go back although a static table of a join has lost rows since that time, or the last run has not started a query
    #[arg(long)]
    allow_deleted_rows: bool,
    /// Empty the tables, and start over with the data that the sources have now
    #[arg(long, conflicts_with_all = ["to", "allow_deleted_rows"])]
    full_refresh: bool,
    /// Limit --full-refresh to the table with this name or path, and those that it feeds; can be repeated
    #[arg(long = "table", value_name = "TABLE", conflicts_with = "to")]
    tables: Vec<String>,
    /// Only show what would happen (default)
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Carry it out
    #[arg(long)]
    execute: bool,
}

impl RewindJobs {
    pub(super) async fn run(&self, client: &mut JobsClient, json: bool) -> anyhow::Result<()> {
        ensure!(self.tables.is_empty() || self.full_refresh, "--table needs --full-refresh");
        ensure!(self.tables.is_empty() || self.names.len() == 1, "--table takes a single job");
        let plans = self.plan(client).await?;
        if !json {
            for plan in &plans {
                if plans.len() > 1 {
                    print_line(format_args!("Job {}", plan.name));
                }
                output::print_plan(plan);
            }
        }
        if self.execute {
            self.execute_all(client, &plans, json).await?;
        }

        if json {
            let to_ms = self.to.unwrap_or(0);
            let object = |plan: &RewindPlan| json!({"name": plan.name, "toMs": to_ms, "executed": self.execute, "queries": plan.queries});
            match &plans[..] {
                [plan] => print_json(&object(plan)),
                _ => print_json(&plans.iter().map(object).collect()),
            }
        } else if !self.execute {
            print_line("This was a dry run; add --execute to rewind");
        }
        Ok(())
    }

    /// A full refresh ignores the time.
    fn time_ms(&self) -> i64 {
        self.to.unwrap_or(i64::MAX)
    }

    fn mode(&self) -> RewindMode {
        if self.full_refresh {
            RewindMode::FullRefresh { tables: self.tables.clone() }
        } else if self.allow_deleted_rows {
            RewindMode::AllowDeletedRows
        } else {
            RewindMode::Lossless
        }
    }

    async fn plan(&self, client: &mut JobsClient) -> anyhow::Result<Vec<RewindPlan>> {
        let request = Request::PlanRewinds { names: self.names.clone(), to_ms: self.time_ms(), mode: self.mode() };
        let Response::Plans(plans) = client.call(&request).await? else { return Err(unexpected()) };
        Ok(plans)
    }

    async fn execute_all(&self, client: &mut JobsClient, plans: &[RewindPlan], json: bool) -> anyhow::Result<()> {
        if let Some(refusal) = plans.iter().find_map(|plan| plan.refusal.as_ref()) {
            bail!("{refusal}");
        }
        // A reader that ran on would fail at the rewind of its table.
        for RewindPlan { name, .. } in plans.iter().skip(1) {
            client.call(&Request::Stop { name: name.clone() }).await?;
            client.wait(name, |job| job.epoch.is_none() || job.state == State::Running).await?;
        }
        for (index, RewindPlan { name, .. }) in plans.iter().enumerate() {
            let mut outcome = self.execute_one(client, name).await;
            if plans.len() > 1 {
                let rest = Vec::from_iter(plans[index..].iter().map(|plan| plan.name.as_str())).join(", ");
                let target = self.to.map_or_else(|| "their start".to_owned(), time::text);
                outcome =
                    outcome.context(format!("these jobs may be stopped, and have yet to go back to {target}: {rest}"));
            }
            outcome?;
            if !json {
                print_line(format_args!(
                    "Rewound {name}. It is stopped; submit it again, or run `andiron jobs start {name}`"
                ));
            }
        }
        Ok(())
    }

    async fn execute_one(&self, client: &mut JobsClient, name: &str) -> anyhow::Result<()> {
        let id = new_id();
        let rewind = Rewind { id: id.clone(), to_ms: self.time_ms(), mode: self.mode() };
        client.call(&Request::Rewind { name: name.to_owned(), rewind }).await?;
        client.outcome(name, &id).await.map(drop)
    }
}
