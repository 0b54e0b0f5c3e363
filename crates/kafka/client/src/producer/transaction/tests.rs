//! The allowed calls of a transaction, and its states after errors.

use super::*;

const FIRST: ProducerId = ProducerId { id: 7, epoch: 0 };
const NEXT: ProducerId = ProducerId { id: 7, epoch: 1 };

fn ready(version: TransactionVersion) -> Transaction {
    let mut transaction = Transaction::default();
    transaction.begin_init().unwrap();
    transaction.initialized(FIRST, version);
    transaction
}

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

#[test]
fn calls_in_the_wrong_state_are_refused() {
    let mut transaction = Transaction::default();
    let error = transaction.begin().unwrap_err();
    assert_eq!(error.to_string(), "Cannot begin a transaction in state UNINITIALIZED");
    let mut transaction = ready(TransactionVersion::V1);
    assert_eq!(transaction.check_sending().unwrap_err().to_string(), "Cannot send in state READY");
    assert!(transaction.begin_commit().is_err() && transaction.begin_abort().is_err());
    transaction.begin().unwrap();
    assert!(transaction.begin().is_err());
    transaction.check_sending().unwrap();
}

#[test]
fn under_version_1_a_partition_is_added_before_anything_goes_there() {
    let mut transaction = ready(TransactionVersion::V1);
    transaction.begin().unwrap();
    transaction.writes_to(&partition());
    assert!(!transaction.may_send(&partition()) && !transaction.is_started());
    let (by, partitions) = transaction.begin_adding().unwrap();
    assert_eq!((by, partitions.clone()), (FIRST, vec![partition()]));
    assert_eq!(transaction.begin_adding(), None, "once at a time");
    transaction.added(partitions.clone(), Err(ErrorCode::ConcurrentTransactions));
    assert!(transaction.begin_adding().is_some(), "the last one is still being ended");
    transaction.added(partitions, Ok(()));
    assert!(transaction.may_send(&partition()) && transaction.is_started());
    transaction.begin_commit().unwrap();
    transaction.check_committing().unwrap();
    transaction.ended(None);
    transaction.finish();
    assert_eq!(transaction.producer(), Some(FIRST));
    transaction.begin().unwrap();
    assert!(!transaction.may_send(&partition()), "reset for each transaction");
}

#[test]
fn under_version_2_nothing_is_added_and_each_end_bumps_the_epoch() {
    let mut transaction = ready(TransactionVersion::V2);
    transaction.begin().unwrap();
    transaction.writes_to(&partition());
    assert_eq!(transaction.begin_adding(), None);
    assert!(transaction.may_send(&partition()) && transaction.is_started());
    transaction.begin_commit().unwrap();
    transaction.ended(Some(NEXT));
    transaction.finish();
    assert_eq!(transaction.producer(), Some(NEXT));
    assert!(!transaction.needs_epoch_bump());
}

#[test]
fn a_failed_batch_requires_an_abort() {
    let mut transaction = ready(TransactionVersion::V1);
    transaction.begin().unwrap();
    transaction.batch_failed(None, &"too old");
    assert_eq!(transaction.check_sending().unwrap_err().to_string(), "too old");
    assert_eq!(transaction.begin_commit().unwrap_err().to_string(), "too old");
    transaction.begin_abort().unwrap();
    transaction.ended(None);
    assert!(transaction.needs_epoch_bump(), "its sequences are missing");
    transaction.initialized(NEXT, TransactionVersion::V1);
    transaction.begin().unwrap();
}

#[test]
fn a_fenced_producer_stays_fenced() {
    for code in [ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch] {
        let mut transaction = ready(TransactionVersion::V2);
        transaction.begin().unwrap();
        assert_eq!(transaction.failed(code, CoordinatorType::Transaction), ErrorClass::Fatal);
        let error = transaction.begin_abort().unwrap_err();
        assert!(matches!(error, TransactionError::Fenced), "{error:?}");
        assert!(transaction.fatal_error().is_some());
    }
}

#[test]
fn errors_are_classified_as_in_java() {
    use ErrorClass::{Abortable, Fatal, Retriable};
    for (code, of_transaction, of_group) in [
        (ErrorCode::ConcurrentTransactions, Retriable, Retriable),
        (ErrorCode::CoordinatorLoadInProgress, Retriable, Retriable),
        (ErrorCode::NotCoordinator, Retriable, Retriable),
        (ErrorCode::TransactionAbortable, Abortable, Abortable),
        (ErrorCode::InvalidProducerIdMapping, Abortable, Abortable),
        (ErrorCode::IllegalGeneration, Fatal, Abortable),
        (ErrorCode::InvalidTxnState, Fatal, Fatal),
        (ErrorCode::TransactionalIdAuthorizationFailed, Fatal, Fatal),
    ] {
        assert_eq!(
            (classify_error(code, CoordinatorType::Transaction), classify_error(code, CoordinatorType::Group)),
            (of_transaction, of_group),
            "{code}"
        );
    }
}
