//! A record that is acknowledged with acks=all is committed at the offset in the response. `committed_records` then
//! requires that it stays there.

use anyhow::{Result, bail, ensure};

use super::history::{RecordHistory, RecordId};

pub(super) fn check(history: &RecordHistory, base_offset: i64, records: &[RecordId]) -> Result<()> {
    for (offset, record) in (base_offset..).zip(records) {
        let Some(entry) = history.get(offset) else {
            bail!("{record} is acknowledged at {offset} of {history}, which is committed only up to {}", history.end());
        };
        ensure!(entry.id().as_ref() == Some(record), "{record} is acknowledged where {history} has {entry}");
    }
    Ok(())
}
