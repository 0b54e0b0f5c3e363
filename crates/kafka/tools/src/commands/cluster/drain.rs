//! The steps of `andiron cluster drain` that concern Kafka. The binary checks the jobs between them.

use andiron_client::Admin;
use andiron_metadata::balance::settings::{DEFAULT_FACTOR, DRAINED, Run, broker_ids, cluster, list_value};
use andiron_protocol::{ErrorCode, KafkaUuid as _};
use anyhow::{Context as _, Result, ensure};
use clap::Args;
use futures::future::LocalBoxFuture;

use super::preview;
use super::run::{self, ClusterConfigs};
use super::survey::Survey;
use crate::print::print_line;

/// Move all partitions and jobs off brokers and unregister them, or say what prevents that
#[derive(Debug, Args)]
pub struct Drain {
    /// The ids of the brokers; name all at once, so that nothing moves twice
    #[arg(required = true, value_name = "ID")]
    pub brokers: Vec<i32>,
    /// Only show the plan
    #[arg(long)]
    pub dry_run: bool,
    /// Neither check nor wait for their jobs; one that cannot move then waits for its node
    #[arg(long)]
    pub ignore_jobs: bool,
    /// Let the brokers take partitions and jobs again, after a drain that is not complete
    #[arg(long, conflicts_with_all = ["dry_run", "ignore_jobs"])]
    pub cancel: bool,
}

type Step<'a> = LocalBoxFuture<'a, Result<()>>;

impl Drain {
    /// Fails if the brokers cannot be drained. This changes nothing.
    pub fn show_plan<'a>(&'a self, admin: &'a Admin) -> Step<'a> {
        Box::pin(async move {
            let mut survey = Survey::ask(admin).await?;
            let mut drained = survey.settings().drained;
            for id in &self.brokers {
                let is_known =
                    survey.image.broker(*id).is_some() || drained.contains(id) || survey.has_replicas_on(*id);
                ensure!(is_known, "broker {id} is not registered");
            }
            drained.extend(&self.brokers);
            survey.set(&cluster(), DRAINED, list_value(&drained))?;

            let left = survey.image.brokers().filter(|it| !it.is_cordoned() && !drained.contains(&it.id)).count();
            let factor = survey.image.config(&cluster(), DEFAULT_FACTOR).and_then(|it| it.parse().ok()).unwrap_or(0);
            ensure!(left > 0, "no broker would be left to take replicas");
            ensure!(left >= factor, "too few brokers would be left for {DEFAULT_FACTOR}={factor}");
            preview::show(&survey, Run::Drain, self.dry_run)
        })
    }

    pub fn move_replicas<'a>(&'a self, admin: &'a Admin) -> Step<'a> {
        Box::pin(async move {
            run::set_drained(admin, &self.brokers, true).await?;
            let done = run::perform(admin, Run::Drain, Vec::new()).await.map(drop);
            done.context("the brokers take no partitions or jobs until this command is repeated, or given --cancel")
        })
    }

    pub fn unregister<'a>(&'a self, admin: &'a Admin) -> Step<'a> {
        Box::pin(async move {
            self.check_empty(admin).await?;
            let voters = admin.describe_quorum().await?.voters;
            for id in &self.brokers {
                match admin.unregister_broker(*id).await? {
                    Ok(()) | Err((ErrorCode::BrokerIdNotRegistered, _)) => {}
                    Err(refusal) => return Err(run::refused(refusal).context(format!("cannot unregister broker {id}"))),
                }
                let advice = match voters.iter().find(|voter| voter.node == *id) {
                    None => "Stop it; it joins again if it is restarted.".to_owned(),
                    Some(voter) if voter.directory.is_nil() => {
                        "It is a voter of a static quorum too, so restart it with process.roles=controller.".to_owned()
                    }
                    Some(voter) => format!(
                        "It is a voter too: run `andiron kafka-metadata-quorum remove-controller -i {id} -d {}`, and stop it. \
                         With controller.quorum.auto.join.enable=true it adds itself again, so restart it without that first.",
                        voter.directory.to_kafka()
                    ),
                };
                print_line(format_args!("Broker {id} is empty and unregistered. {advice}"));
            }
            self.withdraw(admin).await
        })
    }

    /// Takes the brokers off the list of drained ones.
    pub fn withdraw<'a>(&'a self, admin: &'a Admin) -> Step<'a> {
        Box::pin(run::set_drained(admin, &self.brokers, false))
    }

    /// Another command may have cancelled the drain, or assigned a partition since the run. A broker may also lag.
    async fn check_empty(&self, admin: &Admin) -> Result<()> {
        let mut attempts_left = 25;
        loop {
            let survey = Survey::of_topics(admin).await?;
            let Some(id) = self.brokers.iter().find(|id| survey.has_replicas_on(**id)) else { break };
            ensure!(attempts_left > 0, "broker {id} still has replicas, and stays registered");
            attempts_left -= 1;
            tokio::time::sleep(run::POLL_INTERVAL).await;
        }
        let drained = broker_ids(ClusterConfigs::ask(admin).await?.text(DRAINED));
        ensure!(self.brokers.iter().all(|id| drained.contains(id)), "the drain was cancelled");
        Ok(())
    }
}
