//! The steps for an Iceberg catalog. They create one table, and drop only what they have created.

use std::sync::Arc;

use andiron_iceberg_metadata::catalog::{Catalog, Identifier, Table};
use andiron_iceberg_metadata::draft::Draft;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::partition::{PartitionSpec, SortOrder};
use andiron_iceberg_metadata::schema::{Field, Schema, Type};
use andiron_iceberg_metadata::{Properties, commit};
use andiron_store::Cause;
use andiron_values::SparkError;

use crate::limits::STEP_TIMEOUT;
use crate::report::{Outcome, Report, Step, failure, within};
use crate::scratch_name;
use crate::store::{self, Purpose};

const FORMAT_VERSION: u8 = 2;

/// The property that the test commit sets.
const COMMITTED: &str = "andiron.check";

pub(crate) async fn check(catalog: Arc<dyn Catalog>, namespace: Option<&str>, report: &mut Report<'_>) {
    if !connect(&*catalog, report).await {
        return;
    }

    let Some(namespace) = namespace else {
        return check_in_new_namespace(catalog, report).await;
    };
    let namespace: Vec<String> = namespace.split('.').map(str::to_owned).collect();
    let step = Step::required("list tables", "Allow the principal to list the namespace (glue:GetTables in Glue).");
    let listing = async { catalog.tables(&namespace).await?.ok_or_else(|| failure("The namespace does not exist.")) };
    if report.run(step, Box::pin(listing)).await.is_some() {
        check_table(catalog, namespace, report).await;
    }
}

/// Lists the namespaces, which changes nothing. False if no request can succeed.
async fn connect(catalog: &dyn Catalog, report: &mut Report<'_>) -> bool {
    match within(STEP_TIMEOUT, catalog.namespaces(&[])).await {
        Ok(namespaces) => {
            let count = namespaces.unwrap_or_default().len();
            report.add("catalog", Outcome::Passed, format!("namespaces: {count}"), None);
            true
        }
        // A pipeline names its tables, and so needs no list.
        Err(error) if Cause::of(&error) == Some(Cause::Permission) => {
            let remedy = "Only SHOW NAMESPACES needs it (glue:GetDatabases in Glue).".to_owned();
            report.add("catalog", Outcome::Warning, error.message(), Some(remedy));
            true
        }
        Err(error) => {
            report.fail_connection(&error, Cause::of(&error).and_then(remedy_of).map(str::to_owned));
            false
        }
    }
}

fn remedy_of(cause: Cause) -> Option<&'static str> {
    match cause {
        Cause::Endpoint => Some("Check the property `uri`, or `glue.endpoint` and the region of Glue."),
        Cause::Credentials => Some("Check the property `credential` or `token`, or the credentials of AWS."),
        Cause::Region => {
            Some("Set the property `client.region` or `rest.signing-region` to the region of the endpoint.")
        }
        Cause::Clock => Some("Synchronise the clock of this machine, for example with NTP."),
        Cause::Bucket | Cause::Permission | Cause::Unconditional => None,
    }
}

async fn check_in_new_namespace(catalog: Arc<dyn Catalog>, report: &mut Report<'_>) {
    let namespace = vec![scratch_name()];
    let creation = async {
        let is_new = catalog.create_namespace(&namespace, &Properties::new()).await?;
        if is_new { Ok(()) } else { Err(failure("The catalog says that a new namespace exists already.")) }
    };
    let step = Step::required("create namespace", "Pipelines need not create one: name theirs with --namespace.");
    if report.run(step, Box::pin(creation)).await.is_none() {
        return;
    }

    check_table(Arc::clone(&catalog), namespace.clone(), report).await;

    // A catalog that deletes tables later keeps their namespace until then.
    let step =
        Step::optional("drop namespace", "Allow the principal to drop namespaces (glue:DeleteDatabase in Glue).");
    if report.run(step, catalog.drop_namespace(&namespace)).await.is_none() {
        report.leftover(format!("The namespace {} of this check still exists.", namespace.join(".")), "Drop it.");
    }
}

async fn check_table(catalog: Arc<dyn Catalog>, namespace: Vec<String>, report: &mut Report<'_>) {
    let identifier = Identifier { namespace, name: scratch_name() };
    let step = Step::required(
        "create table",
        "Allow the principal to create tables (glue:CreateTable in Glue), and to write to their location.",
    );
    let Some(table) = report.run(step, Box::pin(create_table(&catalog, &identifier))).await else {
        // The creation may have had an effect, and only the load after it may have failed.
        let _ = within(STEP_TIMEOUT, catalog.drop_table(&identifier, true)).await;
        return;
    };

    let step = Step::required("commit", "Allow the principal to change tables (glue:UpdateTable in Glue).");
    report.run(step, Box::pin(commit_property(&table))).await;

    check_files(&table, report).await;

    let step = Step::optional("drop table", "Only DROP TABLE needs it (glue:DeleteTable in Glue).");
    if report.run(step, catalog.drop_table(&identifier, true)).await.is_none() {
        report.leftover(format!("The table {identifier} of this check still exists."), "Drop it.");
    }
}

/// Creates a table as CREATE TABLE does, and loads it.
async fn create_table(catalog: &Arc<dyn Catalog>, identifier: &Identifier) -> Result<Table, SparkError> {
    let schema = Schema::new(vec![Field::new(1, "id", false, Type::Long)]);
    let mut properties = catalog.table_properties(Properties::new()).await?;
    properties.remove("format-version");
    let (spec, order) = (PartitionSpec::default(), SortOrder::default());
    let metadata = TableMetadata::new(FORMAT_VERSION, String::new(), schema, spec, order, properties);

    if !catalog.create_unstaged(identifier, metadata.clone()).await? {
        let staged = Arc::clone(catalog).stage(identifier, metadata).await?;
        commit::update(&staged, &|_| Ok(())).await?;
    }
    let loaded = Arc::clone(catalog).load(identifier).await?;
    loaded.ok_or_else(|| failure("The catalog does not find the table that it has just created."))
}

async fn commit_property(table: &Table) -> Result<(), SparkError> {
    let edit = |draft: &mut Draft| {
        draft.set_properties(Properties::from([(COMMITTED.to_owned(), true.to_string())]));
        Ok(())
    };
    commit::update(table, &edit).await?;

    let latest = table.refresh().await?;
    if !latest.metadata.properties.contains_key(COMMITTED) {
        return Err(failure("The catalog has accepted a commit, but its table lacks the change."));
    }
    Ok(())
}

/// Tries the table's folder, with the credentials that the catalog gives for it.
async fn check_files(table: &Table, report: &mut Report<'_>) {
    let path = &table.metadata.location;
    let location = match table.io.check_write(path).and_then(|()| table.io.location(path)) {
        Ok(location) => location,
        Err(error) => return report.add("table files", Outcome::Failed, error.message(), None),
    };
    let Some(folder) = location.remote() else {
        return report.skip("table files", &format!("{} is not on an object store", location.plain()));
    };

    report.add("table files", Outcome::Passed, folder.to_string(), None);
    let purpose = Purpose::CatalogTable { may_delete: table.io.deletes(path) };
    store::check(folder, purpose, report).await;
}
