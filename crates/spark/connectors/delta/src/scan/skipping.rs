//! The files of a version that may have rows which pass some filters. deltalake selects them by their statistics.

use std::collections::HashMap;

use andiron_connectors::formats::files::parquet::scan::{config_of, files_of};
use andiron_values::SparkError;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::datasource::source::DataSourceExec;
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::empty::EmptyExec;
use object_store::path::Path as Key;
use url::Url;

use crate::data_file::DataFile;

/// Those of `files` that deltalake's `table` would read, in its order. None unless all have paths below `root`.
pub(super) async fn select(
    table: &dyn TableProvider,
    root: &Url,
    files: &[DataFile],
    state: &dyn Session,
    filters: &[Expr],
) -> Result<Option<Vec<DataFile>>, SparkError> {
    // Without a data column, deltalake would answer from the log and name no files.
    let (plan, mut planned) = (table.scan(state, None, filters, None).await?, Vec::new());
    let visit = plan.apply(|node| {
        match node.downcast_ref::<DataSourceExec>().filter(|scan| config_of(scan).is_some()) {
            Some(scan) => planned.extend(files_of(scan)),
            None if node.children().is_empty() && !node.is::<EmptyExec>() => return Ok(TreeNodeRecursion::Stop),
            None => {}
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    // The only partition value is the file's number.
    planned.sort_by_cached_key(|file| file.partition_values.first()?.try_as_str()??.parse::<usize>().ok());

    let located = files.iter().map(|file| {
        let is_below = !file.path.contains(":/") && file.path.split('/').all(|part| !matches!(part, "" | "." | ".."));
        is_below.then_some((Key::from_url_path(root.join(&file.path).ok()?.path()).ok()?, file))
    });
    let by_key = located.collect::<Option<HashMap<_, _>>>().filter(|_| visit != TreeNodeRecursion::Stop);
    Ok(by_key.and_then(|mut by_key| planned.iter().map(|file| by_key.remove(file.path()).cloned()).collect()))
}
