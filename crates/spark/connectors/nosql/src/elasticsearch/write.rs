//! Writes. Each partition sends its rows in bulk requests, one at a time, and then refreshes the indexes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use andiron_connector_api::connector::{DataWriter, Pending, WriteTask};
use andiron_plan::spec::SaveMode;
use andiron_planner::resolved::BatchStream;
use andiron_values::{Options, SparkError};
use arrow::datatypes::Schema;
use futures::TryStreamExt as _;
use hyper::{Method, StatusCode};
use serde_json::{Value as Json, json};

use super::action::Actions;
use super::client::{Client, escaped, is_busy, reason};
use super::options::{bytes, duration, es, flag};
use crate::destination::{Destination, failure};
use crate::settings::Settings as _;
use crate::value::Rows;

pub(super) struct Output {
    client: Client,
    actions: Actions,
    bulk_path: String,
    creates_index: bool,
    refreshes: bool,
    bulk_entries_max: usize,
    bulk_bytes_max: usize,
    retries: usize,
    retry_pause: Duration,
}

/// The body of a bulk request.
#[derive(Default)]
struct Bulk {
    text: String,
    /// The end of each entry in the text.
    ends: Vec<usize>,
}

impl Bulk {
    fn push(&mut self, entry: &str) {
        self.text.push_str(entry);
        self.ends.push(self.text.len());
    }

    fn entries(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&0).chain(&self.ends).zip(&self.ends).map(|(start, end)| &self.text[*start..*end])
    }
}

impl Output {
    pub(super) fn new(settings: &Options) -> Result<Self, SparkError> {
        let pipeline = settings.value(es::INGEST_PIPELINE).filter(|name| !name.is_empty());
        let pipeline = pipeline.map(|name| format!("&pipeline={}", escaped(name))).unwrap_or_default();
        // A negative count means as many as the limit allows.
        let retries = settings.value(es::RETRY_COUNT)?.try_into().unwrap_or(usize::MAX);
        let retries = retries.min(settings.count(es::RETRY_LIMIT, 0)?);
        Ok(Self {
            actions: Actions::new(settings)?,
            client: Client::new(settings)?,
            bulk_path: format!("_bulk?filter_path=error,items.*.status,items.*.error{pipeline}"),
            creates_index: flag(settings, es::INDEX_AUTO_CREATE),
            refreshes: flag(settings, es::REFRESH),
            bulk_entries_max: settings.count(es::BATCH_SIZE_ENTRIES, 0)?,
            bulk_bytes_max: bytes(settings, es::BATCH_SIZE_BYTES)?,
            retries: settings.choice(es::RETRY_POLICY, &[("simple", retries), ("none", 0)])?,
            retry_pause: duration(settings, es::RETRY_WAIT)?,
        })
    }

    async fn send(&self, partition: usize, mut bulk: Bulk) -> Result<(), SparkError> {
        let mut retries = self.retries;
        while !bulk.ends.is_empty() {
            if retries < self.retries {
                tokio::time::sleep(self.retry_pause).await;
            }
            let reply = self.client.send_for(partition, Method::POST, &self.bulk_path, bulk.text.clone()).await?;
            if !is_busy(reply.status.as_u16().into()) || retries == 0 {
                let body = reply.json()?;
                let items = body["items"].as_array().filter(|items| items.len() == bulk.ends.len());
                bulk = rejected(&bulk, items.ok_or_else(|| reply.error())?, retries > 0)?;
            }
            retries = retries.saturating_sub(1);
        }
        Ok(())
    }

    async fn exists(&self, index: &str) -> Result<bool, SparkError> {
        let reply = self.client.send(Method::HEAD, &escaped(index), "").await?;
        match reply.status {
            StatusCode::OK => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            _ => Err(reply.error()),
        }
    }

    async fn create(&self, index: &str) -> Result<(), SparkError> {
        if !self.creates_index {
            return Err(SparkError::illegal_argument(format!(
                "Target index [{index}] does not exist and auto-creation is disabled [setting 'es.index.auto.create' is 'false']"
            )));
        }
        // Another writer may have been faster. Any other refusal is repeated for the first document.
        self.client.send(Method::PUT, &escaped(index), "").await.map(drop)
    }

    async fn post(&self, index: &str, path: &str) -> Result<Json, SparkError> {
        self.client.send(Method::POST, &format!("{}/{path}", escaped(index)), "").await?.json()
    }

    async fn has_documents(&self, index: &str) -> Result<bool, SparkError> {
        Ok(self.post(index, "_count?ignore_unavailable=true").await?["count"] != 0)
    }

    async fn refresh(&self, index: &str) -> Result<(), SparkError> {
        self.post(index, "_refresh?ignore_unavailable=true").await.map(drop)
    }

    /// Deletes the documents one by one, as the original does, so that the index keeps its mappings and aliases.
    async fn clear(&self, index: &str) -> Result<(), SparkError> {
        self.refresh(index).await?;
        let search = "_search?scroll=5m&size=1000&_source=false&sort=_doc&ignore_unavailable=true&allow_partial_search_results=false";
        let mut page = self.post(index, search).await?;
        while let Some(hits) = page["hits"]["hits"].as_array().filter(|hits| !hits.is_empty()) {
            let mut bulk = Bulk::default();
            for hit in hits {
                let delete =
                    json!({"delete": {"_index": hit["_index"], "_id": hit["_id"], "routing": hit["_routing"]}});
                bulk.push(&format!("{delete}\n"));
            }
            self.send(0, bulk).await?;
            let next = json!({"scroll": "5m", "scroll_id": page["_scroll_id"]});
            page = self.client.send(Method::POST, "_search/scroll", next.to_string()).await?.json()?;
        }
        if let Some(id) = page.get("_scroll_id") {
            self.client.send(Method::DELETE, "_search/scroll", json!({"scroll_id": id}).to_string()).await?;
        }
        self.refresh(index).await
    }
}

/// The entries to send again. Fails if one was refused for good.
fn rejected(bulk: &Bulk, items: &[Json], may_retry: bool) -> Result<Bulk, SparkError> {
    let mut again = Bulk::default();
    let mut errors = Vec::new();
    for (entry, item) in bulk.entries().zip(items) {
        let outcome = item.as_object().and_then(|item| item.values().next()).unwrap_or(item);
        match outcome.get("error") {
            Some(_) if may_retry && outcome["status"].as_u64().is_some_and(is_busy) => again.push(entry),
            Some(error) => errors.push(error),
            None => {}
        }
    }
    let Some(first) = errors.first() else { return Ok(again) };
    let failed = errors.len();
    let all = items.len();
    Err(failure(format!(
        "Could not write all entries for bulk operation [{failed}/{all}]. The first error: {}",
        reason(first)
    )))
}

impl Destination for Output {
    type Writer = Self;

    fn description(&self) -> String {
        "org.elasticsearch.spark.sql.streaming.EsSparkSqlStreamingSink".to_owned()
    }

    fn table(&self) -> Option<String> {
        None
    }

    fn begin<'a>(self: Arc<Self>, _columns: &'a Schema, mode: SaveMode) -> Pending<'a, Option<Arc<Self>>> {
        Box::pin(async move {
            let Some(index) = self.actions.fixed_index() else {
                return match mode {
                    SaveMode::Overwrite => Err(SparkError::unsupported("overwriting an es.resource with {field}")),
                    _ => Ok(Some(self)),
                };
            };
            if !self.exists(index).await? {
                self.create(index).await?;
                return Ok(Some(self));
            }
            match mode {
                SaveMode::Overwrite => self.clear(index).await?,
                SaveMode::Ignore if self.has_documents(index).await? => return Ok(None),
                SaveMode::ErrorIfExists if self.has_documents(index).await? => {
                    return Err(failure(format!(
                        "SaveMode is set to ErrorIfExists and index {index} exists and contains data."
                    )));
                }
                _ => {}
            }
            Ok(Some(self))
        })
    }
}

impl DataWriter for Output {
    type Message = i64;

    fn write(&self, WriteTask { partition, .. }: WriteTask, mut rows: BatchStream) -> Pending<'_, i64> {
        Box::pin(async move {
            let mut bulk = Bulk::default();
            let mut indexes = BTreeSet::new();
            let mut count = 0;
            while let Some(batch) = rows.try_next().await? {
                for row in Rows::new(&batch)?.iter() {
                    let index = self.actions.index(row)?;
                    self.actions.write(row, &index, &mut bulk.text)?;
                    bulk.ends.push(bulk.text.len());
                    indexes.insert(index);
                    if bulk.ends.len() == self.bulk_entries_max || bulk.text.len() >= self.bulk_bytes_max {
                        self.send(partition, std::mem::take(&mut bulk)).await?;
                    }
                }
                count += batch.num_rows() as i64;
            }
            self.send(partition, bulk).await?;

            if self.refreshes {
                for index in &indexes {
                    self.refresh(index).await?;
                }
            }
            Ok(count)
        })
    }
}
