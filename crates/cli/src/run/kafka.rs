//! Kafka on localhost:9092 for as long as a script runs: the broker that answers there already, the one that has this folder
//! open on another port, or one of our own.
//!
//! A broker of another `andiron run` ends with that one's script. Then it is started again here, on the same folder. A broker of our
//! own is stopped when an `andiron serve` takes the folder over.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use andiron_client::{Client, ClientConfig};
use andiron_server::{BrokerConfig, ConfigError, Instance, Running, SCHEMA_REGISTRY, StartError, Starter};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::{data_folder, takeover};

/// Where Kafka is expected, as in every example.
const PORT: u16 = 9092;
const REGISTRY_URL: &str = "http://localhost:8081";
/// How long a program that listens there may take to answer: a broker may be opening a large folder.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// How often a broker is looked for or started while others start or end.
const TRIES_MAX: usize = 20;
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// Keeps Kafka there until it is told to stop.
pub(super) struct Kafka {
    pub(super) bootstrap: String,
    /// The URL of the schema registry.
    pub(super) registry: String,
    stop: oneshot::Sender<()>,
    keeping: JoinHandle<()>,
}

/// The broker behind the port.
enum Broker {
    Own(Box<Running>),
    /// Another process's, on this port.
    Other,
    /// Another process's on another port, to which connections are passed on.
    Forwarded(JoinHandle<()>),
}

impl Broker {
    /// Waits until another broker must be found, and returns where the data are. `last` is where the previous one had them.
    async fn end(&self, last: Option<PathBuf>) -> PathBuf {
        match self {
            Broker::Own(running) => takeover::requested(&running.node().config().log_dirs).await,
            Broker::Other => end_of_other_run(last).await,
            Broker::Forwarded(_) => std::future::pending().await,
        }
    }

    async fn stop(self) {
        match self {
            Broker::Own(running) => running.shutdown().await,
            Broker::Forwarded(task) => task.abort(),
            Broker::Other => {}
        }
    }
}

impl Kafka {
    /// Returns when Kafka is there. If it cannot be, that is told on standard error: not every script needs it. A broker of our
    /// own tells others of the script's Spark Connect server.
    pub(super) async fn start(spark_connect: Option<u16>) -> Kafka {
        let broker = found(find_or_start(None, spark_connect).await);
        if matches!(broker, Some(Broker::Other)) {
            tell_of_other_folder().await;
        }
        let (stop, stopped) = oneshot::channel();
        let (bootstrap, registry) = (format!("localhost:{PORT}"), REGISTRY_URL.to_owned());
        Kafka { bootstrap, registry, stop, keeping: tokio::spawn(keep(broker, spark_connect, stopped)) }
    }

    /// Starts a broker on free ports, which no other run joins.
    pub(super) fn fresh(log_dir: &Path, spark_connect: Option<u16>) -> anyhow::Result<Kafka> {
        // The records are deleted at the end, and on macOS each sync flushes the whole drive.
        andiron_server::RealDisk::stop_syncing();
        let settings = [
            ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
            ("schema.registry.listeners", "http://127.0.0.1:0"),
            ("log.dirs", &log_dir.to_string_lossy()),
            ("andiron.fsync", "false"),
        ];
        let config = BrokerConfig::from_properties(
            None,
            settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        )?;
        let running = andiron_server::start_for_script(config, spark_connect)?;
        let address = |listener: &str| {
            let found = running.addresses.iter().find(|address| address.listener == listener);
            format!("127.0.0.1:{}", found.map_or(0, |address| address.port))
        };
        let (bootstrap, registry) = (address("PLAINTEXT"), format!("http://{}", address(SCHEMA_REGISTRY)));

        let (stop, stopped) = oneshot::channel();
        let keeping = tokio::spawn(async move {
            let _ = stopped.await;
            running.shutdown().await;
        });
        Ok(Kafka { bootstrap, registry, stop, keeping })
    }

    /// Stops the broker if it is ours.
    pub(super) async fn stop(self) {
        let _ = self.stop.send(());
        let _ = self.keeping.await;
    }
}

/// The script would otherwise seem to have lost its topics, or leave new ones where its user does not look.
async fn tell_of_other_folder() {
    let Ok(Some((log_dir, instance))) = tokio::time::timeout(ANSWER_MAX, other_instance()).await else { return };
    if log_dir.canonicalize().ok() != Path::new(data_folder::DEFAULT).canonicalize().ok() {
        eprintln!(
            "andiron: localhost:{PORT} is the broker of `{}` (process {}), with its topics in {}; --fresh starts a new one",
            instance.starter.command(),
            instance.pid,
            log_dir.display()
        );
    }
}

fn found(broker: Result<Broker, String>) -> Option<Broker> {
    broker.inspect_err(|why| eprintln!("andiron: no Kafka on localhost:{PORT}: {why}")).ok()
}

async fn keep(mut broker: Option<Broker>, spark_connect: Option<u16>, mut stopped: oneshot::Receiver<()>) {
    let mut log_dir = None;
    while let Some(current) = broker {
        log_dir = tokio::select! {
            next = current.end(log_dir) => Some(next),
            _ = &mut stopped => None,
        };
        current.stop().await;
        if log_dir.is_none() {
            return;
        }
        broker = found(find_or_start(log_dir.clone(), spark_connect).await);
    }
}

/// `log_dir` is where the data are, if not in this folder.
async fn find_or_start(log_dir: Option<PathBuf>, spark_connect: Option<u16>) -> Result<Broker, String> {
    let mut why = String::new();
    for _ in 0..TRIES_MAX {
        let config = config(log_dir.as_deref()).map_err(|error| error.to_string())?;
        while config.log_dirs.iter().any(|dir| takeover::is_requested(dir)) {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        match is_kafka(PORT).await {
            Some(true) => return Ok(Broker::Other),
            Some(false) => return Err("a program that is no Kafka broker listens there".to_owned()),
            None => {}
        }
        match andiron_server::start_for_script(config, spark_connect) {
            Ok(running) => return Ok(Broker::Own(Box::new(running))),
            Err(StartError::Running { reason, instance, .. }) => {
                why = reason.to_string();
                // One that listens on this port is about to answer, or to end.
                if let Some(port) = kafka_port(&instance).filter(|port| *port != PORT) {
                    match forward(port).await {
                        Ok(broker) => return Ok(broker),
                        // Another run may have been faster.
                        Err(error) => why = error.to_string(),
                    }
                }
            }
            // It may be over in a moment: another process starts or ends.
            Err(error) if matches!(error, StartError::PortInUse { .. }) || error.is_folder_in_use() => {
                why = error.to_string();
            }
            Err(error) => return Err(error.to_string()),
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
    Err(why)
}

fn config(log_dir: Option<&Path>) -> Result<BrokerConfig, ConfigError> {
    let mut settings = vec![("listeners", format!("PLAINTEXT://localhost:{PORT},CONTROLLER://localhost:0"))];
    if let Some(log_dir) = log_dir {
        settings.push(("log.dirs", log_dir.display().to_string()));
    }
    let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    BrokerConfig::from_properties(None, settings)
}

fn kafka_port(instance: &Instance) -> Option<u16> {
    instance.bootstrap()?.rsplit_once(':')?.1.parse().ok()
}

/// Passes connections on: clients learn from the broker's first answer where it really listens.
async fn forward(port: u16) -> std::io::Result<Broker> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, PORT)).await?;
    Ok(Broker::Forwarded(tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                // Either side ends a connection as it likes.
                if let Ok(mut broker) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await {
                    let _ = tokio::io::copy_bidirectional(&mut client, &mut broker).await;
                }
            });
        }
    })))
}

/// Whether what listens on the port answers ApiVersions as a Kafka broker does; none if nothing listens, or if it closes the
/// connection, as a process does that is ending.
async fn is_kafka(port: u16) -> Option<bool> {
    // ApiVersions v0, correlation id 1, no client id.
    const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
    let mut socket = TcpStream::connect(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await.ok()?;
    let answer = async {
        socket.write_all(&REQUEST).await?;
        let mut answer = [0u8; 10];
        socket.read_exact(&mut answer).await?;
        std::io::Result::Ok(answer[4..10] == [0, 0, 0, 1, 0, 0])
    };
    tokio::time::timeout(ANSWER_MAX, answer).await.map_or(Some(false), Result::ok)
}

/// Waits until the `andiron run` that listens on the port has closed it, and returns where the data are. Never returns if a
/// server listens there: its user decides how long it runs.
async fn end_of_other_run(last: Option<PathBuf>) -> PathBuf {
    let Some((log_dir, instance)) = registered_instance().await else {
        // The run that took the folder over may have ended already.
        return match last {
            Some(log_dir) if is_kafka(PORT).await.is_none() => log_dir,
            _ => std::future::pending().await,
        };
    };
    if instance.starter == Starter::Serve {
        if instance.addresses.iter().any(|address| address.port == PORT) {
            return std::future::pending().await;
        }
        // Another run forwards the port, and its connections end with it.
        if let Ok(mut socket) = TcpStream::connect((Ipv4Addr::LOCALHOST, PORT)).await {
            let _ = socket.read_u8().await;
        }
        return log_dir;
    }
    let (ended, wait) = oneshot::channel();
    let waited = log_dir.clone();
    // A thread of its own: the runtime would wait for one of its threads when the script ends.
    let thread = std::thread::Builder::new().name("andiron-wait".to_owned()).spawn(move || {
        if Instance::wait_for_end(&waited).is_ok() {
            let _ = ended.send(());
        }
    });
    if thread.is_err() || wait.await.is_err() {
        return std::future::pending().await;
    }
    log_dir
}

/// A broker answers a moment before it registers in its folder. None if it has ended, or is not one of ours.
async fn registered_instance() -> Option<(PathBuf, Instance)> {
    for _ in 0..TRIES_MAX {
        is_kafka(PORT).await?;
        if let Ok(Some(found)) = tokio::time::timeout(ANSWER_MAX, other_instance()).await {
            return Some(found);
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
    None
}

/// The broker itself says where its data are.
async fn other_instance() -> Option<(PathBuf, Instance)> {
    let config = ClientConfig::from_properties(vec![("bootstrap.servers".to_owned(), format!("localhost:{PORT}"))]);
    let admin = Client::new(config.ok()?).admin();
    let cluster = admin.describe_cluster(false).await.ok()?;
    let (broker, _) = cluster.brokers.first()?;
    let log_dirs = admin.describe_log_dirs(broker.id).await.ok()?;
    let log_dir = PathBuf::from(&log_dirs.first()?.path);
    Instance::find(&log_dir).map(|instance| (log_dir, instance))
}
