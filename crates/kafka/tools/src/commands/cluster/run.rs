//! Asks the controller for a run of the balancer and follows it, both through the dynamic configs of the cluster.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use andiron_client::Admin;
use andiron_client::admin::{ConfigKind, ConfigResource, Refusal};
use andiron_metadata::balance::settings::{DONE, DRAINED, REQUESTS, RUN, Run, STATUS};
use anyhow::{Result, anyhow, bail, ensure};

use super::progress::Progress;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long the controller may take to begin, and how long the cluster may fail to answer.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The status until the controller has seen the request.
const REQUESTED: &str = "requested";

/// The dynamic configs of all brokers.
pub(super) struct ClusterConfigs(BTreeMap<String, String>);

impl ClusterConfigs {
    pub(super) async fn ask(admin: &Admin) -> Result<ClusterConfigs> {
        let mut configs = BTreeMap::new();
        for entries in admin.describe_configs(&[all_brokers()], false).await? {
            configs.extend(entries.map_err(refused)?.into_iter().filter_map(|entry| Some((entry.name, entry.value?))));
        }
        Ok(ClusterConfigs(configs))
    }

    /// Empty if it is not set.
    pub(super) fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    pub(super) fn number(&self, key: &str) -> i64 {
        self.text(key).parse().unwrap_or(0)
    }
}

fn all_brokers() -> ConfigResource {
    ConfigResource { kind: ConfigKind::Broker, name: String::new() }
}

pub(super) fn refused((code, message): Refusal) -> anyhow::Error {
    anyhow!(if message.is_empty() { code.message() } else { message })
}

pub(super) async fn set(admin: &Admin, changes: Vec<(&str, Option<String>)>) -> Result<()> {
    let changes: Vec<_> = changes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    admin.alter_configs(&all_brokers(), &changes).await?.map_err(refused)
}

pub(super) async fn set_drained(admin: &Admin, brokers: &[i32], is_drained: bool) -> Result<()> {
    let ids: Vec<String> = brokers.iter().map(ToString::to_string).collect();
    admin.alter_config_list(&all_brokers(), DRAINED, &ids, is_drained).await?.map_err(refused)
}

pub(super) async fn cancel(admin: &Admin) -> Result<()> {
    set(admin, vec![(RUN, None), (STATUS, Some("it was cancelled".to_owned()))]).await
}

/// Sets these configs together with the request, and returns all configs as they were when the run was complete.
/// It joins a run in progress.
pub(super) async fn perform(
    admin: &Admin,
    run: Run,
    mut changes: Vec<(&str, Option<String>)>,
) -> Result<ClusterConfigs> {
    let before = ClusterConfigs::ask(admin).await?;
    let run = Run::parse(before.text(RUN)).map_or(run, |current| current.max(run));
    let request = before.number(REQUESTS).saturating_add(1);
    changes.push((RUN, Some(run.name().to_owned())));
    changes.push((REQUESTS, Some(request.to_string())));
    changes.push((STATUS, Some(REQUESTED.to_owned())));
    set(admin, changes).await?;

    let mut heard = Instant::now();
    let mut progress = Progress::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let configs = match ClusterConfigs::ask(admin).await {
            // A broker may answer from metadata that is older than the request.
            Ok(configs) if configs.number(REQUESTS) >= request && configs.text(STATUS) != REQUESTED => configs,
            _ if heard.elapsed() < SILENCE_MAX => continue,
            Ok(_) => {
                cancel(admin).await?;
                bail!("the active controller has not begun the run; it may be Apache Kafka");
            }
            Err(error) => return Err(error.context("cannot follow the run, which goes on; repeat this command")),
        };
        heard = Instant::now();
        if configs.text(RUN).is_empty() {
            ensure!(configs.text(STATUS) == DONE, "the run is incomplete: {}", configs.text(STATUS));
            return Ok(configs);
        }
        progress.print(admin, &configs).await;
    }
}
