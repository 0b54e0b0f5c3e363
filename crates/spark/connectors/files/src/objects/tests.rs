//! Reads and uploads against a store in memory.

use std::io::Write;
use std::sync::Arc;

use andiron_store::{Store, blocking};
use object_store::memory::InMemory;

use super::*;
use crate::upload::Uploads;

pub(crate) fn bucket() -> Remote {
    Remote::new("s3a://bucket/".parse().unwrap(), Arc::new(InMemory::new()))
}

pub(crate) async fn put(file: &Remote, content: &[u8]) {
    file.client().put(file.key(), content.to_vec().into()).await.unwrap();
}

async fn reader(file: &Remote) -> ObjectReader {
    let object = head(file).await.unwrap().unwrap();
    ObjectReader::new(file.clone(), object.size, object.e_tag)
}

async fn read_from(mut reader: ObjectReader, position: u64) -> Result<Vec<u8>, SparkError> {
    blocking(move || {
        let mut bytes = Vec::new();
        reader.seek(SeekFrom::Start(position))?;
        reader.read_to_end(&mut bytes)?;
        Ok(bytes)
    })
    .await
}

#[tokio::test]
async fn files_of_any_number_of_parts_are_read_back_from_any_position() {
    let file = bucket().join("file");
    let pattern: Vec<u8> = (0..251).collect();
    for size in [0, 1, 8 << 20, (8 << 20) + 1, 19 << 20] {
        let content = &pattern.repeat(size / pattern.len() + 1)[..size];
        let (uploads, rollback) = Uploads::new(file.client());
        let (mut upload, mut buffer) = uploads.start(&file);
        for chunk in content.chunks(3 << 20) {
            buffer.write_all(chunk).unwrap();
            upload.send_parts().await.unwrap();
        }
        assert_eq!(upload.finish().await.unwrap(), size as u64);
        rollback.commit();

        for position in [0, size / 2, size] {
            assert!(read_from(reader(&file).await, position as u64).await.unwrap() == content[position..]);
        }
    }
}

#[tokio::test]
async fn an_object_that_was_replaced_after_the_listing_is_not_read() {
    let file = bucket().join("file");
    put(&file, b"old").await;
    let reader = reader(&file).await;
    put(&file, b"new").await;
    assert!(read_from(reader, 0).await.unwrap_err().message().contains("replaced"));
}

#[tokio::test]
async fn a_failed_write_deletes_only_its_own_files() {
    let folder = bucket().join("folder");
    put(&folder.join("old"), b"x").await;
    let (uploads, rollback) = Uploads::new(folder.client());
    uploads.start(&folder.join("complete")).0.finish().await.unwrap();
    let (mut unfinished, mut buffer) = uploads.start(&folder.join("unfinished"));
    buffer.write_all(&vec![0; 9 << 20]).unwrap();
    unfinished.send_parts().await.unwrap();
    let store = Store::new(folder.into());
    assert_eq!(store.list("").await.unwrap().len(), 2);

    drop((unfinished, uploads));
    assert!(rollback.run().await);
    assert_eq!(store.list("").await.unwrap(), ["old"]);
}
