//! `andiron serve` with `process.roles=worker`.

use andiron_server::{BrokerConfig, WorkerNode};

use super::{Signals, banner, systemd};

pub(super) fn serve(config: &BrokerConfig, ready: impl FnOnce()) -> anyhow::Result<()> {
    andiron_server::runtime()?.block_on(async {
        let mut stop = Signals::listen()?;
        let node = WorkerNode::start(config.clone()).map_err(|error| crate::advice::not_started(error, config))?;
        banner::print_listeners(node.addresses.iter().chain(&node.monitoring.addresses));
        banner::print_engine(&node.addresses, &config.settings);
        ready();
        systemd::notify_ready();

        stop.wait().await;
        tracing::info!("stopping");
        node.shutdown().await;
        Ok(())
    })
}
