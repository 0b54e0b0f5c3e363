//! Defects of DataFusion's Parquet scan. Their workarounds are in the module `parquet` of the crate `files`.

use std::any::Any;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BinaryArray, Int64Array, RecordBatch, StructArray};
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use datafusion::common::{HashMap, ScalarValue};
use datafusion::dataframe::DataFrameWriteOptions;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::parquet::can_expr_be_pushed_down_with_schemas;
use datafusion::execution::cache::cache_manager::{CachedFileMetadataEntry, FileMetadata};
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::{Operator, col};
use datafusion::physical_expr::PhysicalExprSimplifier;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, is_null, lit};
use datafusion::prelude::{DataFrame, ParquetReadOptions, SessionContext};

fn dataframe_of(name: &str, column: ArrayRef) -> DataFrame {
    SessionContext::new().read_batch(RecordBatch::try_from_iter([(name, column)]).unwrap()).unwrap()
}

/// Workarounds: `scalar::field` of the crate `functions`, `field_filters` and `adapter::Converted::stored`.
#[tokio::test]
async fn a_field_of_a_null_struct_has_a_value() {
    let fields = vec![Field::new("x", DataType::Int64, false)].into();
    let null = StructArray::new(fields, vec![Arc::new(Int64Array::from(vec![7]))], Some(vec![false].into()));

    let field = dataframe_of("s", Arc::new(null)).select([get_field(col("s"), "x")]).unwrap();
    assert!(field.collect().await.unwrap()[0].column(0).is_valid(0));
}

/// Workaround: `adapter::FileAdapter::read` hides the cast if the expression has a timestamp with a fraction.
#[test]
fn a_timestamp_is_truncated_to_the_unit_of_the_column_that_it_is_compared_with() {
    let schema = Schema::new(vec![Field::new("t", DataType::Timestamp(TimeUnit::Millisecond, None), true)]);
    let cast = CastExpr::new(Arc::new(Column::new("t", 0)), DataType::Timestamp(TimeUnit::Microsecond, None), None);
    let filter =
        BinaryExpr::new(Arc::new(cast), Operator::Eq, lit(ScalarValue::TimestampMicrosecond(Some(1500), None)));

    let simplified = PhysicalExprSimplifier::new(&schema).simplify(Arc::new(filter)).unwrap();
    assert_eq!(simplified.to_string(), "t@0 = 1");
}

/// Workaround: `adapter::FileAdapter::read` converts single fields, because the scan would drop such a filter.
#[test]
fn the_scan_cannot_evaluate_a_filter_with_an_entire_struct() {
    let schema = Schema::new(vec![Field::new_struct("s", vec![Field::new("x", DataType::Int64, true)], true)]);
    let filter = is_null(Arc::new(Column::new("s", 0))).unwrap();
    assert!(!can_expr_be_pushed_down_with_schemas(&filter, &schema));
}

/// Workaround: `adapter::Converted::null_test`.
#[test]
fn the_scan_accepts_a_filter_with_a_list_that_it_cannot_evaluate_once_it_is_simplified() {
    let schema = Schema::new(vec![Field::new_list("l", Field::new_list_field(DataType::Int64, true), true)]);
    let list = Arc::new(Column::new("l", 0));
    let of_list = Arc::new(BinaryExpr::new(Arc::clone(&list) as _, Operator::Eq, list));
    let filter = Arc::new(BinaryExpr::new(of_list, Operator::Or, is_null(lit(1)).unwrap())) as _;
    assert!(can_expr_be_pushed_down_with_schemas(&filter, &schema));

    let simplified = PhysicalExprSimplifier::new(&schema).simplify(filter).unwrap();
    assert!(!can_expr_be_pushed_down_with_schemas(&simplified, &schema));
}

/// Workaround: the module `binary_text`.
#[tokio::test]
async fn a_binary_column_is_read_as_text_without_validation() {
    let (context, directory) = (SessionContext::new(), tempfile::tempdir().unwrap());
    let path = directory.path().join("binary.parquet").display().to_string();
    let invalid = dataframe_of("s", Arc::new(BinaryArray::from_vec(vec![b"\xff"])));
    invalid.write_parquet(&path, DataFrameWriteOptions::new(), None).await.unwrap();

    let schema = Schema::new(vec![Field::new("s", DataType::Utf8View, true)]);
    let table = context.read_parquet(path, ParquetReadOptions::default().schema(&schema)).await.unwrap();
    assert!(table.collect().await.unwrap()[0].column(0).to_data().validate_full().is_err());
}

struct Footer;

impl FileMetadata for Footer {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn memory_size(&self) -> usize {
        0
    }

    fn extra_info(&self) -> HashMap<String, String> {
        HashMap::default()
    }
}

/// Workaround: `stores::object` puts a hash of the version in place of the modification time. The hash must still
/// distinguish buckets afterwards.
#[test]
fn a_cached_footer_is_used_for_another_version_of_its_object() {
    let mut object = PartitionedFile::new("file.parquet", 1).object_meta;
    object.e_tag = Some("old".to_owned());
    let cached = CachedFileMetadataEntry::new(object.clone(), Arc::new(Footer));

    object.e_tag = Some("new".to_owned());
    assert!(cached.is_valid_for(&object));
}
