//! `andiron cluster balance`.

use andiron_client::Admin;
use andiron_client::admin::FeatureUpdate;
use andiron_metadata::balance::settings::{DEFAULT_FACTOR, Run, cluster};
use andiron_metadata::features::ELR_VERSION;
use anyhow::{Result, ensure};
use clap::Args;
use futures::future::LocalBoxFuture;

use super::survey::{MIN_ISR, Survey};
use super::{disks, preview, run};
use crate::print::print_line;

/// Show a plan that evens out bytes, replicas and leaders over brokers and racks, and run it
#[derive(Debug, Args)]
pub struct Balance {
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Give all topics at least so many replicas, and make that the default; from 3 on, raise min.insync.replicas to 2
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Even out the log directories of each broker instead
    #[arg(long, conflicts_with = "replication_factor")]
    disks: bool,
    /// End the run in progress after its current moves
    #[arg(long, conflicts_with_all = ["dry_run", "replication_factor", "disks"])]
    cancel: bool,
}

impl Balance {
    pub fn run<'a>(&'a self, admin: &'a Admin) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if self.cancel {
                run::cancel(admin).await?;
                print_line("No further move starts, unless andiron.balancer.enable is true.");
                return Ok(());
            }
            let survey = Survey::ask(admin).await?;
            if self.disks {
                return disks::balance(admin, &survey, self.dry_run).await;
            }
            self.balance_brokers(admin, survey).await
        })
    }

    async fn balance_brokers(&self, admin: &Admin, mut survey: Survey) -> Result<()> {
        let mut kind = Run::Balance;
        let mut changes = Vec::new();
        if let Some(factor) = self.replication_factor {
            let drained = survey.settings().drained;
            let open = survey.image.live_brokers().filter(|it| !it.is_cordoned() && !drained.contains(&it.id)).count();
            ensure!(
                open >= factor as usize,
                "{factor} replicas need {factor} brokers that take replicas; the cluster has {open}"
            );
            for topic in survey.settings().excluded_topics.iter().filter_map(|name| survey.image.topic(name)) {
                if topic.partitions.iter().any(|partition| partition.replicas.len() < factor as usize) {
                    print_line(format_args!(
                        "{} is in andiron.balancer.excluded.topics, and keeps fewer replicas.",
                        topic.name
                    ));
                }
            }
            survey.set(&cluster(), DEFAULT_FACTOR, Some(factor.to_string()))?;
            changes.push((DEFAULT_FACTOR, Some(factor.to_string())));
            kind = Run::Replicate;
        }

        preview::show(&survey, kind, self.dry_run)?;
        if self.dry_run {
            return Ok(());
        }
        let raises_min_isr = self.replication_factor >= Some(3);
        if raises_min_isr {
            print_line(format_args!("{MIN_ISR} is raised at the end, so repeat this command if it is interrupted."));
        }
        let configs = run::perform(admin, kind, changes).await?;
        if let Some(factor) = self.replication_factor {
            let current = configs.number(DEFAULT_FACTOR);
            ensure!(current >= factor.into(), "{DEFAULT_FACTOR} was changed to {current} during the run");
        }
        if raises_min_isr {
            require_two_copies(admin, &survey).await?;
        }
        print_line("The cluster is balanced.");
        Ok(())
    }
}

/// Sets what a cluster that began as one node lacks, so that its records survive the loss of a machine.
async fn require_two_copies(admin: &Admin, survey: &Survey) -> Result<()> {
    let mut min_isr: i32 = 2;
    for broker in survey.image.live_brokers() {
        let own = admin.describe_broker_config(broker.id, MIN_ISR).await?;
        min_isr = own.and_then(|own| own.parse().ok()).unwrap_or(0).max(min_isr);
    }
    run::set(admin, vec![(MIN_ISR, Some(min_isr.to_string()))]).await?;
    print_line(format_args!("{MIN_ISR} is {min_isr}, except for topics that have their own."));

    let update = FeatureUpdate { feature: ELR_VERSION.to_owned(), level: 1, upgrade_type: 1 };
    for outcome in admin.update_features(&[update], false).await? {
        if let Err(refusal) = outcome.result {
            print_line(format_args!("{ELR_VERSION} is unchanged: {}", run::refused(refusal)));
        }
    }
    if admin.describe_quorum().await?.voters.len() < 3 {
        print_line(
            "The quorum has fewer than three voters, and cannot lose one; see kafka-metadata-quorum add-controller.",
        );
    }
    Ok(())
}
