//! `andiron run SCRIPT.py`: Kafka, Spark and the script, started and ended together. Spark Connect gets a free port, and the
//! script learns it from SPARK_REMOTE. Workers use the Python that runs the script.

mod kafka;
mod options;
mod python;

use std::net::TcpListener;
use std::process::ExitCode;

use anyhow::{Context as _, bail};

use kafka::Kafka;
pub(crate) use options::Run;

impl Run {
    /// Runs the script to its end and takes over its exit code.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        if !self.script().is_file() {
            bail!("{}: no such script", self.script().display());
        }
        let settings = self.settings()?;
        let more_paths = self.python_path()?;
        let python = python::interpreter()?;
        let bridge = python::write_bridge()?;
        let mut command = tokio::process::Command::new(&python);
        command
            .arg(self.script())
            .args(self.arguments())
            .env("PYTHONPATH", python::path(bridge.path(), more_paths)?)
            .env("ANDIRON_RUN_CONF", serde_json::to_string(&settings)?)
            .env("PYSPARK_PYTHON", &python)
            .env("PYTHONUNBUFFERED", "1")
            .kill_on_drop(true);
        let runtime = andiron_server::runtime()?;
        runtime.block_on(async {
            let spark = match &self.remote {
                Some(remote) => {
                    command.env("SPARK_REMOTE", remote).env("ANDIRON_RUN_REMOTE", "1");
                    None
                }
                None => Some(TcpListener::bind(("127.0.0.1", 0)).context("cannot listen for Spark Connect")?),
            };
            let port = spark.as_ref().map(TcpListener::local_addr).transpose()?.map(|address| address.port());
            let kafka = Kafka::start(port).await;
            let ended = match spark {
                Some(listener) => beside_spark(listener, &mut command).await,
                None => finish(&mut command).await,
            };
            kafka.stop().await;
            ended.with_context(|| format!("cannot run {python}"))
        })
    }
}

/// Runs the script with a Spark Connect server that only this machine can reach.
#[cfg(feature = "spark")]
async fn beside_spark(listener: TcpListener, command: &mut tokio::process::Command) -> anyhow::Result<ExitCode> {
    let remote = format!("sc://localhost:{}", listener.local_addr()?.port());
    let spark = andiron_server::EngineProcess::listen(vec![listener], &Default::default(), remote.clone())
        .context("cannot start Spark Connect")?;
    let ended = finish(command.env("SPARK_REMOTE", remote)).await;
    spark.shutdown().await;
    ended
}

#[cfg(not(feature = "spark"))]
async fn beside_spark(_: TcpListener, _: &mut tokio::process::Command) -> anyhow::Result<ExitCode> {
    bail!("this binary was built without Spark Connect (feature `spark`)")
}

/// Waits for the script. Ctrl-C reaches it from the terminal as it reaches us, and it decides when to end.
async fn finish(command: &mut tokio::process::Command) -> anyhow::Result<ExitCode> {
    use std::os::unix::process::ExitStatusExt as _;
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut child = command.spawn()?;
    loop {
        tokio::select! {
            status = child.wait() => {
                let status = status?;
                // As a shell says it: 128 and the signal.
                let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1);
                return Ok(ExitCode::from(u8::try_from(code & 0xff).unwrap_or(1)));
            }
            _ = interrupt.recv() => {}
            _ = terminate.recv() => child.start_kill()?,
        }
    }
}
