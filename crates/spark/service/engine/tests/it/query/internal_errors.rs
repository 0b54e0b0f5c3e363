//! A panic or an internal error of DataFusion reaches the user as INTERNAL_ERROR without its text, and ends nothing else.

use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use datafusion::common::{Column, DataFusionError, SchemaError};
use datafusion::logical_expr::{ScalarFunctionImplementation, Volatility, create_udf};
use futures::TryStreamExt as _;

use super::*;
use andiron_engine::without_panic;

const PLAN: &str = "ProjectionExec: expr=[#1@0]";

fn assert_is_internal(error: &SparkError) {
    assert_eq!((error.class(), error.sql_state()), (Some("INTERNAL_ERROR"), Some("XX000")), "{error}");
    assert!(error.message().starts_with("Andiron failed unexpectedly.") && !error.message().contains(PLAN), "{error}");
}

fn filtered_by(rows: Resolved, condition: ScalarFunctionImplementation) -> Resolved {
    let function = create_udf("faulty", vec![DataType::Int64], DataType::Boolean, Volatility::Volatile, condition);
    let plan = LogicalPlanBuilder::from(rows.plan).filter(function.call(vec![ident("offset")])).unwrap();
    Resolved { plan: plan.build().unwrap(), ..rows }
}

#[test]
fn errors_about_plans_do_not_quote_them() {
    let missing = SchemaError::FieldNotFound { field: Box::new(Column::new_unqualified(PLAN)), valid_fields: vec![] };
    for error in [
        DataFusionError::Internal(PLAN.to_owned()),
        DataFusionError::Plan(PLAN.to_owned()).context("a rule failed"),
        DataFusionError::SchemaError(Box::new(missing), Box::new(None)),
        DataFusionError::Shared(Arc::new(ArrowError::InvalidArgumentError(PLAN.to_owned()).into())),
    ] {
        assert_is_internal(&error.into());
    }

    let missing = SparkError::from(DataFusionError::NotImplemented(PLAN.to_owned()));
    assert_eq!((missing.class(), missing.message().contains(PLAN)), (Some("UNSUPPORTED_FEATURE.ANDIRON"), false));
}

#[tokio::test]
async fn a_fault_ends_only_its_own_query() {
    let world = World::new();
    world.orders([2, 2, 2]);
    let (session, all_records) = (world.session(), || kafka(&[("startingOffsets", "earliest")]));
    let healthy = start_resolved(&session, &write("memory", "t", "", Trigger::Default), all_records()).await.unwrap();
    healthy.query.process_all_available().await.unwrap();

    let faults: [ScalarFunctionImplementation; 2] =
        [Arc::new(|_| panic!("{PLAN}")), Arc::new(|_| Err(DataFusionError::Internal(PLAN.to_owned())))];
    for (number, fault) in faults.into_iter().enumerate() {
        for format in ["memory", "parquet", "delta"] {
            let (name, rows) = (format!("{format}{number}"), filtered_by(all_records(), Arc::clone(&fault)));
            let target = if format == "memory" { name.clone() } else { world.path(&name) };
            let start = write(format, &target, &world.path(&format!("checkpoint-{name}")), Trigger::Default);
            let query = start_resolved(&session, &start, rows).await.unwrap().query;
            query.process_all_available().await.unwrap_err();
            assert_is_internal(&query.exception().unwrap().cause);
        }

        let mut rows = session.resolve(&crate::query("SELECT id FROM range(100000)")).await.unwrap();
        let renamed = ident(&rows.columns[0].internal).alias("offset");
        rows.plan = LogicalPlanBuilder::from(rows.plan).project([renamed]).unwrap().build().unwrap();
        let rows = filtered_by(rows, fault);
        let collected = without_panic(async { session.run(&rows).await?.try_collect::<Vec<_>>().await });
        assert_is_internal(&collected.await.unwrap_err());
    }

    world.kafka.append("orders", 0, ["later".to_owned()]);
    healthy.query.process_all_available().await.unwrap();
    assert_eq!(Vec::from_iter(rows_of(&session, "t").await), all([3, 2, 2]));
}
