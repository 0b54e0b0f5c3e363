//! Versions with bad hints, and with writers that have paused.

use std::sync::Arc;

use andiron_store::Remote;

use super::*;

/// A table on disk and one on an object store.
fn tables(disk: &tempfile::TempDir) -> [Versions; 2] {
    let bucket = Remote::new("s3a://bucket/".parse().unwrap(), Arc::new(object_store::memory::InMemory::new()));
    [Location::from(disk.path().to_owned()), bucket.into()].map(|root| Versions::of(&root.join("table")))
}

/// Commits versions after the latest one, and keeps `kept` before each.
async fn commit(versions: &Versions, count: u64, kept: u64) -> Version {
    let mut latest = versions.latest(None).await.unwrap();
    for index in 0..count {
        let Creation::Committed(version) = versions.create(latest.as_ref(), b"{}".into(), index % 3 == 1).await else {
            panic!("commit {index} failed")
        };
        versions.delete_before(version.number.saturating_sub(kept)).await.unwrap();
        latest = Some(version);
    }
    latest.unwrap()
}

async fn numbers(versions: &Versions) -> Vec<u64> {
    versions.list().await.unwrap().iter().map(|version| version.number).collect()
}

#[tokio::test]
async fn the_latest_version_is_found_with_any_hint_from_any_earlier_one() {
    let disk = tempfile::tempdir().unwrap();
    for versions in tables(&disk) {
        assert_eq!(versions.latest(None).await.unwrap(), None);
        let (deleted, kept) = (commit(&versions, 2, 8).await, commit(&versions, 4, 8).await);
        let latest = commit(&versions, 6, 8).await;
        assert_eq!(versions.read(&deleted).await.unwrap(), None);

        for hint in ["12", "11\n", "5", "1", "0", "13", "-1", "", "x", "18446744073709551615", "missing"] {
            versions.store.put_hint(HINT, hint.into()).await.unwrap();
            if hint == "missing" {
                versions.store.discard(HINT).await;
            }
            for known in [None, Some(&deleted), Some(&kept), Some(&latest)] {
                assert_eq!(versions.latest(known).await.unwrap().as_ref(), Some(&latest), "{hint} {known:?}");
            }
        }

        versions.store.put_hint(HINT, "99".into()).await.unwrap();
        let next = commit(&versions, 2, 8).await;
        assert_eq!(
            (versions.hint().await.unwrap(), versions.read(&next).await.unwrap()),
            (Some(14), Some(b"{}".into()))
        );
    }
}

#[tokio::test]
async fn a_writer_that_has_paused_never_commits() {
    for (before, during) in [0, 1, 3].into_iter().flat_map(|before| (1..6).map(move |during| (before, during))) {
        let disk = tempfile::tempdir().unwrap();
        for versions in tables(&disk) {
            let base = if before > 0 { Some(commit(&versions, before, 1).await) } else { None };
            let latest = commit(&versions, during, 1).await;

            let outcome = versions.create(base.as_ref(), b"late".into(), false).await;
            assert!(matches!(outcome, Creation::Taken | Creation::Unknown(_)), "{before} {during}");
            assert_eq!(versions.latest(base.as_ref()).await.unwrap(), Some(latest));
            let next = commit(&versions, 1, 1).await.number;
            assert_eq!(numbers(&versions).await, [next - 1, next]);
        }
    }
}

#[tokio::test]
async fn a_writer_of_a_dropped_table_does_not_continue_the_next_one() {
    let disk = tempfile::tempdir().unwrap();
    for versions in tables(&disk) {
        let base = commit(&versions, 1, 9).await;
        versions.delete_all().await.unwrap();
        assert!(matches!(versions.create(None, b"{ }".into(), false).await, Creation::Committed(_)));

        assert!(matches!(versions.create(Some(&base), b"late".into(), false).await, Creation::Unknown(_)));
        assert_eq!(numbers(&versions).await, [1]);
    }
}
