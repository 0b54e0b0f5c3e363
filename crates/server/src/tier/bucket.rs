//! Objects on S3, Azure or Google Cloud Storage, through the client that tables use, with its retries and credentials.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::{Error, GetOptions, ObjectStoreExt as _, WriteMultipart};

use andiron_broker::Content;
use andiron_metadata::config::TierStore;
use andiron_store::{Location, Remote, remote_error};
use andiron_values::conf::Conf;

use super::{Objects, blocking};
use crate::limits::TIER_PART_BYTES;

pub(super) struct Bucket {
    root: Remote,
}

impl Bucket {
    pub(super) fn new(settings: &TierStore) -> Result<Bucket, String> {
        let conf = Conf::default();
        settings.settings.iter().for_each(|(key, value)| conf.insert(key, value));
        let is_known = ["s3", "s3a", "abfs", "abfss", "wasb", "wasbs", "gs"]
            .iter()
            .any(|it| settings.url.starts_with(&format!("{it}://")));
        match is_known.then(|| Location::parse(&settings.url, &conf)) {
            Some(Ok(Location::Remote(root))) => Ok(Bucket { root }),
            Some(Err(error)) => Err(error.to_string()),
            _ => Err("its URL must begin with s3://, abfss://, gs:// or file://".to_owned()),
        }
    }
}

fn reason(error: Error) -> String {
    if matches!(error, Error::NotFound { .. }) { "no such object".to_owned() } else { remote_error(error).to_string() }
}

/// The next pieces, of more than a part unless the content ends with them.
async fn next_part(mut content: Content) -> Result<(Vec<Bytes>, Option<Content>), String> {
    blocking(move || {
        let mut pieces: Vec<Bytes> = Vec::new();
        while pieces.iter().map(Bytes::len).sum::<usize>() <= TIER_PART_BYTES {
            let Some(piece) = content.next() else { return Ok((pieces, None)) };
            pieces.push(piece?);
        }
        Ok((pieces, Some(content)))
    })
    .await
}

async fn write_parts(
    upload: &mut WriteMultipart,
    mut pieces: Vec<Bytes>,
    mut rest: Option<Content>,
) -> Result<(), String> {
    loop {
        pieces.into_iter().for_each(|piece| upload.put(piece));
        let Some(content) = rest else { return Ok(()) };
        upload.wait_for_capacity(2).await.map_err(reason)?;
        (pieces, rest) = next_part(content).await?;
    }
}

#[async_trait]
impl Objects for Bucket {
    async fn put(&self, key: String, content: Content) -> Result<(), String> {
        let (client, object) = (self.root.client(), self.root.join(&key));
        let (pieces, rest) = next_part(content).await?;
        if rest.is_none() {
            return client.put(object.key(), pieces.into_iter().collect()).await.map(drop).map_err(reason);
        }
        let upload = client.put_multipart(object.key()).await.map_err(reason)?;
        let mut upload = WriteMultipart::new_with_chunk_size(upload, TIER_PART_BYTES);
        if let Err(reason) = write_parts(&mut upload, pieces, rest).await {
            // A rule of the bucket's life cycle must remove the parts if this fails too.
            let _ = upload.abort().await;
            return Err(reason);
        }
        upload.finish().await.map(drop).map_err(reason)
    }

    async fn get(&self, key: String, range: Option<Range<u64>>) -> Result<Bytes, String> {
        let (client, object) = (self.root.client(), self.root.join(&key));
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        client.get_opts(object.key(), options).await.map_err(reason)?.bytes().await.map_err(reason)
    }

    async fn delete(&self, keys: Vec<String>) -> Result<(), String> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.root.join(key).key().clone())).collect();
        let deleted = self.root.client().delete_stream(stream::iter(paths).boxed());
        let unless_missing = |result| match result {
            Ok(_) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(reason(error)),
        };
        deleted.map(unless_missing).try_collect().await
    }
}
