//! Scenarios of fetch sessions.

use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::{ErrorCode, Uuid};

use super::*;

fn wanted(partition: i32, offset: i64) -> PartitionFetch {
    PartitionFetch {
        name: StrBytes::from_static_str("orders"),
        topic_id: Uuid::nil(),
        partition,
        offset,
        bytes_max: 1000,
        leader_epoch: -1,
        last_fetched_epoch: -1,
    }
}

fn asked(session_id: i32, epoch: i32, partitions: Vec<PartitionFetch>) -> FetchSessionRequest {
    let scope = ReadScope {
        permissions: Permissions::ALL,
        replica: -1,
        version: 12,
        isolation: Isolation::Uncommitted,
        rack: None,
    };
    FetchSessionRequest {
        user: "alice".into(),
        scope,
        session_id,
        epoch,
        by_id: false,
        partitions,
        forgotten: Vec::new(),
    }
}

fn found(partition: i32, high_watermark: i64) -> FetchPartition<()> {
    FetchPartition {
        high_watermark,
        last_stable_offset: high_watermark,
        log_start_offset: 0,
        error: ErrorCode::None,
        ..FetchPartition::refused(partition, ErrorCode::None)
    }
}

fn changed(context: &FetchContext, found: &[FetchPartition<()>]) -> Vec<bool> {
    let wanted = context.wanted();
    let reads = wanted.iter().zip(found).map(|((_, wanted), response)| PartitionRead { wanted, response, idle: None });
    context.complete(reads, 0)
}

#[test]
fn a_session_is_answered_in_full_once_and_then_only_with_what_is_new() {
    let sessions = FetchSessions::new(7, 1_000);
    let first = sessions.open(asked(0, 0, vec![wanted(0, 0), wanted(1, 0)]), 0).unwrap();
    let id = first.session_id();
    assert_eq!(changed(&first, &[found(0, 5), found(1, 5)]), [true, true]);
    let second = sessions.open(asked(id, 1, vec![wanted(1, 5)]), 0).unwrap();
    assert_eq!(second.wanted(), [(0, wanted(0, 0)), (1, wanted(1, 5))]);
    assert_eq!(changed(&second, &[found(0, 6), found(1, 5)]), [true, false]);
    let refused = FetchPartition::refused(0, ErrorCode::NotLeaderOrFollower);
    let third = sessions.open(asked(id, 2, vec![]), 0).unwrap();
    assert_eq!(changed(&third, &[refused, found(1, 5)]), [true, false]);
}

#[test]
fn a_forgotten_partition_is_not_read_again() {
    let sessions = FetchSessions::new(7, 1_000);
    let id = sessions.open(asked(0, 0, vec![wanted(0, 0), wanted(1, 0)]), 0).unwrap().session_id();
    let mut forget = asked(id, 1, vec![]);
    forget.forgotten.push((StrBytes::from_static_str("orders"), Uuid::nil(), 0));
    assert_eq!(sessions.open(forget, 0).unwrap().wanted(), [(1, wanted(1, 0))]);
}

#[test]
fn a_wrong_session_or_epoch_is_refused() {
    let sessions = FetchSessions::new(7, 1_000);
    let id = sessions.open(asked(0, 0, vec![wanted(0, 0)]), 0).unwrap().session_id();
    let refused = |asked| sessions.open(asked, 0).err();
    assert_eq!(refused(asked(id + 1, 1, vec![])), Some(ErrorCode::FetchSessionIdNotFound));
    assert_eq!(refused(asked(id, 2, vec![])), Some(ErrorCode::InvalidFetchSessionEpoch));
    let ended = sessions.open(asked(id, -1, vec![wanted(0, 3)]), 0).unwrap();
    assert_eq!((ended.session_id(), sessions.len()), (0, 0));
    assert_eq!(refused(asked(id, 1, vec![])), Some(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn a_full_cache_serves_without_a_session_until_one_has_been_idle() {
    let sessions = FetchSessions::new(1, 20);
    for _ in 0..20 {
        sessions.open(asked(0, 0, vec![]), 0).unwrap();
    }
    assert_eq!(sessions.open(asked(0, 0, vec![]), 1).unwrap().session_id(), 0);
    let later = FETCH_SESSION_EVICTION_MS_MIN;
    assert_ne!(sessions.open(asked(0, 0, vec![]), later).unwrap().session_id(), 0);
}

#[test]
fn another_user_can_neither_use_nor_close_a_session() {
    let sessions = FetchSessions::new(1, 10);
    let id = sessions.open(asked(0, 0, vec![wanted(0, 0)]), 0).unwrap().session_id();
    let of_bob = |epoch| sessions.open(FetchSessionRequest { user: "bob".into(), ..asked(id, epoch, vec![]) }, 0);

    assert_eq!(of_bob(1).err(), Some(ErrorCode::FetchSessionIdNotFound));
    of_bob(FINAL_EPOCH).unwrap();
    assert_eq!(sessions.open(asked(id, 1, vec![]), 0).unwrap().wanted(), [(0, wanted(0, 0))]);
}
