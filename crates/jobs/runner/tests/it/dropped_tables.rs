//! A mirror resumes only into the table that has its earlier batches.
#![expect(clippy::disallowed_methods, reason = "the tests change the files of local tables and checkpoints")]

use std::path::Path;
use std::sync::Arc;

use andiron_engine::SparkError;
use andiron_engine::query::StreamingQuery;
use andiron_plan::spec::Trigger;
use tempfile::TempDir;

use crate::job::{Job, RECORDS, full_refresh, rewind_all};
use crate::rewind_iceberg::new_job;

const APPENDS: &[&str] = &["schemaEvolution", "mergeSchema"];
const UPSERTS: &[&str] = &["latestPerKey", "schemaEvolution", "mergeSchema"];
const KINDS: [(&str, &[&str]); 4] =
    [("delta", APPENDS), ("delta", UPSERTS), ("iceberg", APPENDS), ("iceberg", UPSERTS)];

const GONE: &str = "is gone";
const REPLACED: &str = "was replaced";

/// A job that has mirrored the key `a` of the table `records`.
struct Mirror {
    job: Job,
    _warehouse: TempDir,
    format: &'static str,
    flags: &'static [&'static str],
    /// The table as the writer names it, as SQL names it, and its folder.
    target: String,
    name: String,
    folder: String,
}

impl Mirror {
    async fn new((format, flags): (&'static str, &'static [&'static str])) -> Self {
        let (job, warehouse) = new_job(2).await;
        let folder = warehouse.path().join("db/mirror").display().to_string();
        let (target, name) = match format {
            "delta" => (folder.clone(), format!("delta.`{folder}`")),
            _ => ("lake.db.mirror".to_owned(), "lake.db.mirror".to_owned()),
        };
        job.sql("CREATE TABLE records (k STRING, v STRING, p INT, t INT) USING delta").await;
        let mirror = Self { job, _warehouse: warehouse, format, flags, target, name, folder };
        mirror.send("a").await;
        mirror.run().await.unwrap();
        mirror.job.sql(&format!("CREATE TABLE no_rows USING delta AS SELECT * FROM {} LIMIT 0", mirror.name)).await;
        mirror
    }

    async fn send(&self, key: &str) {
        self.job.sql(&format!("INSERT INTO records VALUES ('{key}', 'x', 0, 1)")).await;
    }

    async fn start(&self, trigger: Trigger) -> Arc<StreamingQuery> {
        let query = format!("SELECT {RECORDS} FROM STREAM(records)");
        self.job.start_stream(&query, self.format, &self.target, self.flags, trigger).await.unwrap()
    }

    async fn run(&self) -> Result<(), SparkError> {
        self.start(Trigger::AvailableNow).await.await_termination(None).await.map(drop)
    }

    fn checkpoint(&self) -> String {
        self.job.queries().remove(0).checkpoint
    }

    /// Leaves the checkpoint as earlier releases wrote it.
    fn forget_table(&self) {
        std::fs::remove_dir_all(format!("{}/outputs", self.checkpoint())).unwrap();
    }

    fn drop_table(&self) {
        std::fs::remove_dir_all(&self.folder).unwrap();
    }

    /// Creates an empty table with the mirror's columns.
    async fn create_table(&self, verb: &str) {
        self.job.sql(&format!("{verb} TABLE {} USING {} AS SELECT * FROM no_rows", self.name, self.format)).await;
    }

    async fn assert_keys(&self, expected: &[&str]) {
        let keys = self.job.sql(&format!("SELECT k FROM {}", self.name)).await;
        assert_eq!(keys, expected, "{} {:?}", self.format, self.flags);
    }

    /// Checks the error, and that the mirror has written nothing.
    async fn assert_refused(&self, outcome: Result<(), SparkError>, problem: &str) {
        let kind = format!("{} {:?}", self.format, self.flags);
        let error = outcome.expect_err(&kind).to_string();
        for part in [problem, "new checkpoint", &self.checkpoint(), "--full-refresh"] {
            assert!(error.contains(part), "{kind}: {error}");
        }
        if problem == GONE {
            assert!(!Path::new(&self.folder).exists(), "{kind}");
        } else {
            self.assert_keys(&[]).await;
            let deleted_keys = std::fs::read_dir(format!("{}/_deleted_keys", self.folder));
            assert_eq!(deleted_keys.map_or(0, Iterator::count), 0, "{kind}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_fails_after_a_drop_until_the_mirror_starts_over() {
    for kind in KINDS {
        let mirror = Mirror::new(kind).await;
        mirror.drop_table();
        mirror.assert_refused(mirror.run().await, GONE).await;
        mirror.create_table("CREATE").await;
        mirror.send("b").await;
        mirror.assert_refused(mirror.run().await, REPLACED).await;

        rewind_all(&[&mirror.job], 0, &full_refresh(&[])).await.unwrap();
        mirror.run().await.unwrap();
        mirror.send("c").await;
        mirror.run().await.unwrap();
        mirror.assert_keys(&["a", "b", "c"]).await;

        mirror.drop_table();
        mirror.assert_refused(mirror.run().await, GONE).await;
        std::fs::remove_dir_all(mirror.checkpoint()).unwrap();
        mirror.run().await.unwrap();
        mirror.assert_keys(&["a", "b", "c"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_mirror_fails_at_its_next_batch_after_a_drop() {
    for kind in KINDS {
        let mirror = Mirror::new(kind).await;
        // A tombstone is stored before its batch changes the table.
        for (problem, value) in [(GONE, "'x'"), (REPLACED, "'x'"), (GONE, "NULL"), (REPLACED, "NULL")] {
            let query = mirror.start(Trigger::Default).await;
            query.process_all_available().await.unwrap();
            mirror.drop_table();
            if problem == REPLACED {
                mirror.create_table("CREATE").await;
            }
            mirror.job.sql(&format!("INSERT INTO records VALUES ('b', {value}, 0, 2)")).await;
            mirror.assert_refused(query.process_all_available().await, problem).await;

            // The next run is a first one, which has not read an id from its checkpoint.
            std::fs::remove_dir_all(mirror.checkpoint()).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_without_an_id_gets_it_at_its_next_start() {
    for kind in KINDS {
        let mirror = Mirror::new(kind).await;
        mirror.forget_table();
        mirror.run().await.unwrap();
        mirror.drop_table();
        mirror.create_table("CREATE").await;
        mirror.assert_refused(mirror.run().await, REPLACED).await;

        mirror.forget_table();
        if mirror.flags == APPENDS {
            mirror.assert_refused(mirror.run().await, REPLACED).await;
        }
        mirror.drop_table();
        mirror.assert_refused(mirror.run().await, GONE).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_resumes_into_a_table_that_has_kept_its_id() {
    for kind in KINDS {
        let mirror = Mirror::new(kind).await;
        let aside = format!("{}-aside", mirror.folder);
        std::fs::rename(&mirror.folder, &aside).unwrap();
        mirror.send("b").await;
        mirror.assert_refused(mirror.run().await, GONE).await;
        std::fs::rename(&aside, &mirror.folder).unwrap();
        mirror.run().await.unwrap();
        mirror.assert_keys(&["a", "b"]).await;

        // The query then gets another id.
        std::fs::remove_file(format!("{}/metadata", mirror.checkpoint())).unwrap();
        mirror.create_table("CREATE OR REPLACE").await;
        mirror.send("c").await;
        mirror.run().await.unwrap();
        mirror.assert_keys(&["c"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delta_mirror_resumes_after_a_restore_and_after_its_transaction_has_expired() {
    let mirror = Mirror::new(("delta", APPENDS)).await;
    let name = &mirror.name;
    mirror.send("b").await;
    mirror.run().await.unwrap();
    mirror.job.sql(&format!("RESTORE TABLE {name} TO VERSION AS OF 0")).await;
    let retention = "delta.setTransactionRetentionDuration = 'interval 0 seconds'";
    mirror.job.sql(&format!("ALTER TABLE {name} SET TBLPROPERTIES ({retention})")).await;
    mirror.send("c").await;
    mirror.run().await.unwrap();
    mirror.assert_keys(&["a", "c"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_refresh_creates_a_dropped_delta_table_again() {
    let mirror = Mirror::new(("delta", UPSERTS)).await;
    mirror.drop_table();
    rewind_all(&[&mirror.job], 0, &full_refresh(&[])).await.unwrap();
    mirror.run().await.unwrap();
    mirror.assert_keys(&["a"]).await;
}
