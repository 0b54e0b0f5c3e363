//! Prints a line for each batch of a mirror.

use andiron_connect_client::SparkSession;
use andiron_connect_client::proto::command::CommandType;
use andiron_connect_client::proto::execute_plan_response::ResponseType;
use andiron_connect_client::proto::streaming_query_command::{AwaitTerminationCommand, Command};
use andiron_connect_client::proto::streaming_query_command_result::ResultType;
use andiron_connect_client::proto::{StreamingQueryCommand, StreamingQueryInstanceId};
use andiron_connect_client::summary::batch_summary;
use andiron_tools::print::print_line;

const REPORT_INTERVAL_MS: i64 = 500;

/// Returns when the query has ended, with its error if it failed.
pub(super) async fn report(session: &SparkSession, id: StreamingQueryInstanceId) -> anyhow::Result<()> {
    let ask = async |command| {
        let command = StreamingQueryCommand { query_id: Some(id.clone()), command: Some(command) };
        let responses = session.command(CommandType::StreamingQueryCommand(command)).await?;
        anyhow::Ok(responses.into_iter().find_map(|response| match response {
            ResponseType::StreamingQueryCommandResult(result) => result.result_type,
            _ => None,
        }))
    };
    let mut reported = -1;
    loop {
        let waited =
            ask(Command::AwaitTermination(AwaitTerminationCommand { timeout_ms: Some(REPORT_INTERVAL_MS) })).await?;
        if let Some(ResultType::RecentProgress(recent)) = ask(Command::RecentProgress(true)).await? {
            for text in &recent.recent_progress_json {
                if let Some((batch, line)) =
                    batch_summary(&serde_json::from_str(text)?).filter(|(batch, _)| *batch > reported)
                {
                    print_line(format_args!("Batch {batch}: {line}"));
                    reported = batch;
                }
            }
        }
        if matches!(waited, Some(ResultType::AwaitTermination(result)) if result.terminated) {
            print_line(if reported < 0 { "Stopped; there were no new records" } else { "Stopped" });
            return Ok(());
        }
    }
}
