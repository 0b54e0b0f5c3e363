//! Uploaded artifacts: Python files, archives, and rows too large for a plan (`cache/<hash>`).

use andiron_engine::SparkError;
use andiron_plan::proto::{
    self as proto,
    add_artifacts_request::{ArtifactChunk, Payload},
    add_artifacts_response::ArtifactSummary,
};
use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use tonic::{Status, Streaming};

use crate::{
    limits::ARTIFACT_BYTES_MAX,
    session::{ConnectSession, status::status},
};

/// An artifact that is being uploaded in chunks.
struct Partial {
    name: String,
    content: BytesMut,
    bytes: usize,
    chunks_missing: i64,
    is_crc_valid: bool,
}

/// Receives the request stream of one upload.
pub(super) async fn receive(
    session: &ConnectSession,
    first: proto::AddArtifactsRequest,
    rest: Streaming<proto::AddArtifactsRequest>,
) -> Result<proto::AddArtifactsResponse, Status> {
    let mut requests = futures::stream::iter([Ok(first)]).chain(rest);
    let mut summaries = Vec::new();
    let mut partial: Option<Partial> = None;

    while let Some(request) = requests.next().await.transpose()? {
        match request.payload {
            None => return Err(Status::invalid_argument("an artifact request without a payload")),
            Some(_) if partial.is_some() != matches!(request.payload, Some(Payload::Chunk(_))) => {
                return Err(Status::invalid_argument("an artifact chunk is missing or unexpected"));
            }
            Some(Payload::Batch(batch)) => {
                for artifact in batch.artifacts {
                    let chunk = artifact.data.unwrap_or_default();
                    let is_crc_valid = is_crc_valid(&chunk);
                    summaries.push(store(session, artifact.name, chunk.data, is_crc_valid)?);
                }
            }
            Some(Payload::BeginChunk(begin)) => {
                let bytes = usize::try_from(begin.total_bytes)
                    .ok()
                    .filter(|bytes| *bytes <= ARTIFACT_BYTES_MAX)
                    .ok_or_else(too_large)?;
                let mut started = Partial {
                    name: begin.name,
                    content: BytesMut::new(),
                    bytes,
                    chunks_missing: begin.num_chunks,
                    is_crc_valid: true,
                };
                add(&mut started, &begin.initial_chunk.unwrap_or_default())?;
                partial = Some(started);
            }
            Some(Payload::Chunk(chunk)) => {
                if let Some(partial) = &mut partial {
                    add(partial, &chunk)?;
                }
            }
        }

        if let Some(done) = partial.take_if(|partial| partial.chunks_missing <= 0) {
            if done.content.len() != done.bytes {
                return Err(Status::invalid_argument(format!(
                    "the chunks of {} do not add up to its declared size",
                    done.name
                )));
            }
            summaries.push(store(session, done.name, done.content.freeze(), done.is_crc_valid)?);
        }
    }

    if partial.is_some() {
        return Err(Status::invalid_argument("an artifact in chunks was not completed"));
    }
    Ok(proto::AddArtifactsResponse {
        session_id: session.id(),
        server_side_session_id: session.server_side_id.clone(),
        artifacts: summaries,
    })
}

fn add(partial: &mut Partial, chunk: &ArtifactChunk) -> Result<(), Status> {
    if partial.content.len() + chunk.data.len() > partial.bytes {
        return Err(Status::invalid_argument(format!("the chunks of {} exceed its declared size", partial.name)));
    }
    partial.is_crc_valid &= is_crc_valid(chunk);
    partial.content.extend_from_slice(&chunk.data);
    partial.chunks_missing -= 1;
    Ok(())
}

fn store(session: &ConnectSession, name: String, data: Bytes, is_crc_valid: bool) -> Result<ArtifactSummary, Status> {
    // A name must be a relative path that stays within the session's directory.
    let is_inside = !name.is_empty()
        && std::path::Path::new(&name).components().all(|part| matches!(part, std::path::Component::Normal(_)));
    if !is_inside {
        return Err(Status::invalid_argument(format!("invalid artifact name: {name}")));
    }

    if name.starts_with("forward_to_fs/") {
        return Err(status(&SparkError::unsupported("copyFromLocalToFs"), Some(session)));
    }

    if is_crc_valid {
        let mut artifacts = session.artifacts.lock();
        let held: usize = artifacts.values().map(Bytes::len).sum();
        if held + data.len() > ARTIFACT_BYTES_MAX {
            return Err(too_large());
        }
        session.session.user_code().add_file(&name, &data).map_err(|error| Status::internal(error.to_string()))?;
        artifacts.insert(name.clone(), data);
    }
    Ok(ArtifactSummary { name, is_crc_successful: is_crc_valid })
}

fn too_large() -> Status {
    Status::resource_exhausted(format!("the artifacts of a session may have {ARTIFACT_BYTES_MAX} bytes"))
}

/// Verifies the chunk's CRC-32, which is zlib's variant.
fn is_crc_valid(chunk: &ArtifactChunk) -> bool {
    i64::from(crc32fast::hash(&chunk.data)) == chunk.crc
}
