//! `andiron-segments` lists the segments that the logs of a directory had at a clean shutdown, so that the next start notices if
//! one was deleted by hand. It counts only with the clean-shutdown marker of the same broker epoch: any broker that has run since,
//! also one that does not know the file, may have removed segments itself.

use std::collections::BTreeMap;

use super::{LogDir, LogDirError};
use crate::checkpoint;
use crate::types::TopicPartition;

const FILE: &str = "andiron-segments";

impl LogDir {
    /// The base offsets that were listed at the last shutdown; none if that was not clean, or the file is outdated or malformed.
    pub fn listed_segments(&self) -> Result<BTreeMap<TopicPartition, Vec<i64>>, LogDirError> {
        let Some(clean_epoch) = self.clean.filter(|epoch| *epoch >= 0) else { return Ok(BTreeMap::new()) };
        let entries = checkpoint::parse(&self.read(FILE)?.unwrap_or_default(), |line| {
            let mut words = line.split(' ');
            words.next()?.parse().ok().filter(|epoch: &i64| *epoch == clean_epoch)?;
            let partition = TopicPartition::from_dir_name(words.next()?)?;
            Some((partition, words.map(|base| base.parse().ok()).collect::<Option<_>>()?))
        });
        Ok(entries.unwrap_or_default().into_iter().collect())
    }

    /// Replaces the list; to be called before [`LogDir::mark_clean`], with the same epoch.
    pub fn list_segments(
        &self,
        broker_epoch: i64,
        logs: &BTreeMap<TopicPartition, Vec<i64>>,
    ) -> Result<(), LogDirError> {
        if logs.is_empty() {
            return if self.disk.exists(&self.path.join(FILE)) { self.remove_durably(&[FILE]) } else { Ok(()) };
        }
        let line = |(partition, bases): (&TopicPartition, &Vec<i64>)| {
            let bases: Vec<String> = bases.iter().map(i64::to_string).collect();
            format!("{broker_epoch} {} {}", partition.dir_name(), bases.join(" "))
        };
        self.replace(FILE, checkpoint::render(logs.iter().map(line)).as_bytes())
    }
}
