//! Runs the `credential_process` of a profile.

use std::process::Stdio;

use chrono::Utc;
use serde_json::Value;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;
use tokio::time::timeout;

use crate::issued::Issued;
use crate::limits::{ANSWER_BYTES_MAX, PROCESS_TIMEOUT};

/// The error repeats neither the command nor its output. Its own errors go to the standard error of this process.
pub(crate) async fn run(command: &str) -> Result<Issued, String> {
    let is_late = |_| format!("it has not ended within {} s", PROCESS_TIMEOUT.as_secs());
    let output = timeout(PROCESS_TIMEOUT, output(command)).await.map_err(is_late)?;
    let output = output.map_err(|error| error.to_string())?;

    let json: Value = serde_json::from_str(&output).unwrap_or_default();
    if json["Version"] != 1 {
        return Err("its output is not JSON with the Version 1".to_owned());
    }
    let issued = Issued::parse(&output, Utc::now())?;
    if issued.lifetime.is_zero() {
        return Err("its credentials have expired".to_owned());
    }
    Ok(issued)
}

async fn output(command: &str) -> std::io::Result<String> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = shell.spawn()?;

    let mut output = String::new();
    if let Some(stdout) = child.stdout.take() {
        stdout.take(ANSWER_BYTES_MAX as u64).read_to_string(&mut output).await?;
    }
    if output.len() >= ANSWER_BYTES_MAX {
        return Err(std::io::Error::other("its output is too long"));
    }
    let status = child.wait().await?;
    if status.success() { Ok(output) } else { Err(std::io::Error::other(status.to_string())) }
}
