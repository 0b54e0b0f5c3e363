//! `andiron run SCRIPT.py`: Kafka, Spark and the script, started and ended together. Spark Connect gets a free port, and the
//! script learns it from SPARK_REMOTE. Workers use the Python that runs the script.

mod kafka;
#[cfg(feature = "spark")]
mod launches;
mod options;
mod python;
mod script;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_server::{SPARK_CONNECT_TOKEN, Token};
use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

use kafka::Kafka;
pub(crate) use options::Run;
#[cfg(feature = "spark")]
pub(crate) use python::{BRIDGE, restart_with_own_python};

/// The setting of Spark that `andiron_connector_api::kafka_access` reads.
const ALIASES: &str = "spark.andiron.kafka.aliases";

/// How long a script may run after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The environment variables that tell a script where everything is.
type Variables = BTreeMap<&'static str, String>;

/// The script's Python, and the folder of our package on its path.
struct Script {
    command: tokio::process::Command,
    _bridge: TempDir,
}

/// The ports of Spark, which only this machine can reach.
struct Ports {
    spark_connect: TcpListener,
    /// Where a program asks for its engine.
    launches: TcpListener,
    /// The secret that such a request needs.
    key: String,
}

impl Ports {
    fn bind() -> std::io::Result<Self> {
        let bind = || TcpListener::bind(("127.0.0.1", 0));
        Ok(Self { spark_connect: bind()?, launches: bind()?, key: Uuid::random().to_kafka() })
    }
}

impl Run {
    /// Runs the script to its end and takes over its exit code.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        if !self.attached && !self.module {
            script::check(self.script())?;
        }
        let mut settings = self.settings()?;
        self.spark.warn_of_archives(&settings);
        let token =
            Token::configured(settings.remove(SPARK_CONNECT_TOKEN).as_deref())?.filter(|_| self.remote.is_none());
        let script = (!self.attached).then(|| self.python(&settings)).transpose()?;
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        let folder =
            self.fresh.then(|| tempfile::Builder::new().prefix("andiron-fresh-").permissions(private).tempdir());
        let folder = folder.transpose().context("cannot make a temporary folder")?;
        let folder = folder.as_ref().map(TempDir::path);

        let runtime = andiron_server::runtime()?;
        runtime.block_on(async {
            let ports =
                self.remote.is_none().then(Ports::bind).transpose().context("cannot listen for Spark Connect")?;
            let address = ports.as_ref().map(|ports| ports.spark_connect.local_addr()).transpose()?;
            let port = address.map(|address| address.port());
            let kafka = match folder {
                Some(folder) => Kafka::fresh(&folder.join("log"), port)?,
                None => Kafka::start(port).await,
            };

            settings.extend(self.aliases_of(&kafka.bootstrap).map(|aliases| (ALIASES.to_owned(), aliases)));
            let remote = self.remote.clone().unwrap_or_else(|| format!("sc://localhost:{}", port.unwrap_or(0)));
            let remote = token.as_ref().map_or_else(|| remote.clone(), |token| token.add_to_url(&remote));
            let mut variables = Variables::from([
                ("ANDIRON_BOOTSTRAP_SERVERS", kafka.bootstrap.clone()),
                ("ANDIRON_SCHEMA_REGISTRY_URL", kafka.registry.clone()),
                ("ANDIRON_RUN_CONF", serde_json::to_string(&settings)?),
                ("ANDIRON_RUN_LAUNCH", self.launch(ports.as_ref(), &remote)?),
                ("SPARK_REMOTE", remote),
            ]);
            variables.extend(self.remote.is_some().then(|| ("ANDIRON_RUN_REMOTE", "1".to_owned())));

            let program = async {
                let Some(mut script) = script else { return wait_for_caller(&variables).await };
                let ended = finish(script.command.envs(&variables)).await;
                ended.with_context(|| format!("cannot run {}", script.command.as_std().get_program().display()))
            };
            let ended = match ports {
                Some(ports) => beside_spark(ports, token, folder, &self.local_catalogs, &kafka, program).await,
                None => program.await,
            };
            kafka.stop().await;
            ended
        })
    }

    /// What `python/andiron_run/launch.py` needs to know besides the settings, as JSON.
    fn launch(&self, ports: Option<&Ports>, remote: &str) -> std::io::Result<String> {
        let address = ports.map(|ports| ports.launches.local_addr()).transpose()?;
        let launch = serde_json::json!({
            "port": address.map(|address| address.port()),
            "key": ports.map(|ports| &ports.key),
            "remote": remote,
            "directory": std::env::current_dir().unwrap_or_default().to_string_lossy(),
            "name": self.script().file_name().map(|name| name.to_string_lossy()),
            "skips_defaults": self.spark.skips_defaults(),
        });
        Ok(launch.to_string())
    }

    fn python(&self, settings: &BTreeMap<String, String>) -> anyhow::Result<Script> {
        let python = python::interpreter()?;
        python::warn_of_others(&python, settings);
        let bridge = python::write_bridge()?;
        let more_paths = self.spark.python_path(settings, &bridge.path().join("py-files"))?;
        let mut command = tokio::process::Command::new(&python);
        command
            .args(self.module.then_some("-m"))
            .arg(self.script())
            .args(self.arguments())
            .env("PYTHONPATH", python::path(bridge.path(), more_paths)?)
            .env("PYSPARK_PYTHON", &python)
            // As under spark-submit. The functions of RDDs run in the script, and must hash as the workers do.
            .env("PYTHONHASHSEED", std::env::var_os("PYTHONHASHSEED").unwrap_or_else(|| "0".into()))
            .env("PYTHONUNBUFFERED", "1")
            .kill_on_drop(true);
        Ok(Script { command, _bridge: bridge })
    }
}

/// Runs the program with the engines that it launches. The warehouse is in `folder`, if there is one.
#[cfg(feature = "spark")]
async fn beside_spark(
    ports: Ports,
    token: Option<Token>,
    folder: Option<&Path>,
    local_catalogs: &[(String, String)],
    kafka: &Kafka,
    program: impl Future<Output = anyhow::Result<ExitCode>>,
) -> anyhow::Result<ExitCode> {
    let addresses = [("kafka.bootstrap.servers", &kafka.bootstrap), ("schema.registry.url", &kafka.registry)];
    let table_options = addresses.map(|(option, address)| (option.to_owned(), address.clone())).into();
    let mut options = andiron_server::EngineOptions { table_options, ..Default::default() };
    if let Some(folder) = folder {
        options.warehouse_dir = folder.join("warehouse");
        // By this setting a query notices a checkpoint of an earlier run.
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        options.settings.insert("spark.andiron.freshSinceMs".to_owned(), now.as_millis().to_string());
    }
    for (name, folder) in local_catalogs {
        options.settings.insert(format!("{}{name}", andiron_server::LOCAL_CATALOG_PREFIX), folder.clone());
    }
    launches::serve(ports, options, folder.is_some(), token, program).await.context("cannot start Spark Connect")?
}

#[cfg(not(feature = "spark"))]
async fn beside_spark(
    _: Ports,
    _: Option<Token>,
    _: Option<&Path>,
    _: &[(String, String)],
    _: &Kafka,
    _: impl Future,
) -> anyhow::Result<ExitCode> {
    anyhow::bail!("this binary was built without Spark Connect (feature `spark`)")
}

/// Tells the process that started us the variables, and waits for SIGTERM or for its end, which closes our standard input.
async fn wait_for_caller(variables: &Variables) -> anyhow::Result<ExitCode> {
    let mut terminate = signal(SignalKind::terminate())?;
    andiron_tools::print::print_line(format_args!("{}", serde_json::to_string(variables)?));
    let (closed, wait) = tokio::sync::oneshot::channel();
    // A thread of its own: the runtime would wait for one of its threads at the end.
    std::thread::Builder::new()
        .spawn(move || closed.send(std::io::copy(&mut std::io::stdin(), &mut std::io::sink())))?;
    tokio::select! {
        _ = wait => {}
        _ = terminate.recv() => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// Waits for the script. Ctrl-C reaches it from the terminal as it reaches us, and it decides when to end.
async fn finish(command: &mut tokio::process::Command) -> anyhow::Result<ExitCode> {
    use std::os::unix::process::ExitStatusExt as _;

    let mut terminate = signal(SignalKind::terminate())?;
    let _interrupt = signal(SignalKind::interrupt())?;
    let mut child = command.spawn()?;
    let status = tokio::select! {
        status = child.wait() => status?,
        _ = terminate.recv() => stop(&mut child).await?,
    };
    // As a shell says it: 128 and the signal.
    let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1);
    Ok(ExitCode::from(u8::try_from(code & 0xff).unwrap_or(1)))
}

/// Passes on SIGTERM, for which the script may have a handler that stops its queries.
async fn stop(script: &mut tokio::process::Child) -> std::io::Result<ExitStatus> {
    if let Some(pid) = script.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        kill_process(pid, Signal::TERM)?;
    }
    if tokio::time::timeout(STOP_TIMEOUT, script.wait()).await.is_err() {
        script.start_kill()?;
    }
    script.wait().await
}
