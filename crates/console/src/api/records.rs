//! Pages, searches and exports of records.

use andiron_inspect::serdes::RecordDecoder;
use andiron_metadata::acl::Operation;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{limit, position};
use crate::call::Call;
use crate::limits::{Budget, EXPORT, PAGE, SHOWN_BYTES_MAX};
use crate::records::{Data, Field, RecordView, Scan, Start};
use crate::registry::Snapshot;
use crate::reply::{self, FileFormat, Outcome, object};
use crate::{ApiError, Code, Exact, inventory};

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Seek {
    Newest,
    Oldest,
    Offset,
    Timestamp,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Selection {
    topic: String,
    partition: Option<i32>,
    from: Option<Seek>,
    offset: Option<i64>,
    timestamp: Option<i64>,
    cursor: Option<String>,
    #[serde(default)]
    search: String,
    #[serde(default)]
    r#in: Field,
    limit: Option<usize>,
    #[serde(default)]
    format: FileFormat,
}

#[derive(PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Stop {
    End,
    Limit,
    Budget,
}

impl Selection {
    fn start(&self, call: &Call<'_>) -> Result<Start, ApiError> {
        if let Some(cursor) = &self.cursor {
            return call.console.cursors.read(cursor).map(Start::Cursor);
        }
        let implied = self.offset.map(|_| Seek::Offset).or(self.timestamp.map(|_| Seek::Timestamp));
        Ok(match self.from.or(implied) {
            None | Some(Seek::Newest) => Start::Newest,
            Some(Seek::Oldest) => Start::Offset(0),
            Some(Seek::Offset) => Start::Offset(position("offset", self.offset)?),
            Some(Seek::Timestamp) => Start::Timestamp(position("timestamp", self.timestamp)?),
        })
    }

    async fn read<'a>(
        &self,
        call: &'a Call<'_>,
        budget: &Budget,
        part_bytes_max: usize,
    ) -> Result<(Vec<RecordView>, Scan<'a>, Stop), ApiError> {
        let limit = limit(self.limit, budget.records_default, budget.records_max)?;
        let topic = call.topic(Operation::Read, &self.topic).await?;
        let partitions = inventory::select(&topic, self.partition.as_slice())?;
        let mut scan = Scan::open(call, partitions, self.start(call)?, budget.time_max).await?;
        // Taken after the end offsets, so that it has the schemas of all records below them.
        let schemas = Snapshot::for_records(call).await;
        let decoder = RecordDecoder::new(schemas.client(), schemas.client());

        let (search, mut records, mut bytes) = (self.search.to_lowercase(), Vec::new(), 0);
        while records.len() < limit
            && bytes < budget.bytes_max
            && let Some(record) = scan.next().await?
        {
            let mut record = RecordView::new(&decoder, &record);
            if search.is_empty() || record.contains(self.r#in, &search) {
                bytes += record.truncate(part_bytes_max);
                records.push(record);
            }
        }
        let stop = match scan.remaining() {
            0 => Stop::End,
            _ if records.len() == limit => Stop::Limit,
            _ => Stop::Budget,
        };
        Ok((records, scan, stop))
    }
}

pub(super) async fn page(call: &Call<'_>, selection: Selection) -> Outcome {
    let part_bytes_max = if selection.limit == Some(1) { PAGE.bytes_max } else { SHOWN_BYTES_MAX };
    let (records, scan, stop) = selection.read(call, &PAGE, part_bytes_max).await?;
    object! {
        "records": records,
        "cursor": call.console.cursors.write(&scan.cursor()),
        "tailCursor": call.console.cursors.write(&scan.tail_cursor()),
        "scanned": Exact(scan.scanned),
        "remaining": Exact(scan.remaining()),
        "stop": stop,
    }
}

pub(super) async fn export(call: &Call<'_>, selection: Selection) -> Outcome {
    let (records, _scan, stop) = selection.read(call, &EXPORT, usize::MAX).await?;
    // A file with fewer records than the limit would look complete.
    if stop == Stop::Budget {
        let (mib, time, count) = (EXPORT.bytes_max >> 20, EXPORT.time_max, records.len());
        return Err(Code::TooLarge.with(format!(
            "the export exceeds {mib} MiB or {time:?} after {count} records; lower the limit, or use `andiron sql`"
        )));
    }

    let header = ["partition", "offset", "timestamp", "key", "value", "headers"];
    let (reply, extension) = match selection.format {
        FileFormat::Json => (reply::json(records)?, "json"),
        FileFormat::Csv => (reply::csv(header, records.into_iter().map(csv_row)), "csv"),
    };
    reply::attachment(reply, &format!("{}.{extension}", selection.topic), stop == Stop::Limit)
}

fn csv_row(record: RecordView) -> Vec<Option<String>> {
    let text = |data: Option<Data>| data.map(|data| data.text);
    let headers: Value =
        record.headers.into_iter().map(|header| json!({"key": header.key, "value": text(header.value)})).collect();
    let numbers = [record.partition.into(), record.offset.0, record.timestamp.0].map(|number| Some(number.to_string()));
    numbers.into_iter().chain([text(record.key), text(record.value), Some(headers.to_string())]).collect()
}
