//! The steps for a folder of an object store. They create objects only below a new folder, and delete only those.

use andiron_store::{Cause, Remote, Store, remote_error};
use andiron_values::SparkError;
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use object_store::{Error, MultipartUpload, ObjectStoreExt, PutPayload};

use crate::limits::{PART_BYTES, STEP_TIMEOUT, UPLOAD_TIMEOUT};
use crate::permissions::Access;
use crate::report::{Outcome, Report, Step, failure, within};
use crate::{directories, scratch_name};

const CONTENT: &[u8] = b"written by andiron check";

const PLAIN: &str = "plain";
const CONDITIONAL: &str = "conditional";
const MULTIPART: &str = "multipart";

/// What the folder is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Files, tables and checkpoints.
    Anything,
    /// A table that commits through its catalog, and finds its files in its metadata.
    CatalogTable {
        /// False if the catalog deletes files itself, and forbids it to clients.
        may_delete: bool,
    },
}

struct Trial<'a> {
    /// The folder that the user has named.
    folder: &'a Remote,
    /// Its name begins with an underscore, so the readers of the folder skip it.
    scratch: Remote,
    purpose: Purpose,
    /// The objects that the steps have created.
    created: Vec<Remote>,
}

pub(crate) async fn check_folder(folder: &Remote, report: &mut Report<'_>) {
    check(folder, Purpose::Anything, report).await;
}

pub(crate) async fn check(folder: &Remote, purpose: Purpose, report: &mut Report<'_>) {
    let scratch = folder.join(&format!("_{}", scratch_name()));
    let mut trial = Trial { folder, scratch, purpose, created: Vec::new() };
    if !trial.connect(report).await {
        return;
    }

    // Both depend on what exists before the first write.
    let lookup = trial.look_up().await;
    let new_directories = directories::to_be_created(&trial.scratch).await;

    let written = trial.write(report).await;
    if written.is_some() {
        trial.write_conditionally(report).await;
        trial.upload_parts(report).await;
    } else {
        if purpose == Purpose::Anything {
            report.skip("conditional write", "needs write");
        }
        report.skip("multipart upload", "needs write");
    }

    let listing = trial.list(written.as_ref(), report).await;
    // Without the permission to list, the lookup has the same error.
    if let (Some(_), Err(error)) = (&listing, lookup) {
        report.add("path lookup", Outcome::Failed, error.message(), Some(Access::Lookup.remedy(folder)));
    }
    trial.read(written, listing.flatten(), report).await;

    if trial.delete(report).await
        && within(STEP_TIMEOUT, Box::pin(directories::remove(&new_directories))).await.is_err()
        && let Some(highest) = new_directories.last()
    {
        report.leftover(format!("With a hierarchical namespace, the directory {highest} remains."), "Delete it.");
    }
}

impl Trial<'_> {
    fn step(&self, name: &'static str, access: Access) -> Step {
        let remedy = access.remedy(self.folder);
        match (self.purpose, access) {
            (Purpose::CatalogTable { .. }, Access::List) => {
                Step::optional(name, format!("Only remove_orphan_files needs it. {remedy}"))
            }
            _ => Step::required(name, remedy),
        }
    }

    /// Reads an object that does not exist, which changes nothing. False if no request can succeed.
    async fn connect(&self, report: &mut Report<'_>) -> bool {
        let store = Store::new(self.scratch.clone().into());
        let is_denied = match within(STEP_TIMEOUT, Box::pin(store.get(PLAIN))).await {
            Ok(_) => false,
            // The later steps tell which permission is missing.
            Err(error) if Cause::of(&error) == Some(Cause::Permission) => true,
            Err(error) => {
                let principal = self.folder.principal().filter(|_| Cause::of(&error) == Some(Cause::Credentials));
                report.fail_connection(&error, principal.map(|principal| format!("The settings select {principal}.")));
                return false;
            }
        };

        let accepted = if is_denied { "not rejected" } else { "accepted" };
        report.add(
            "credentials",
            Outcome::Passed,
            self.folder.principal().unwrap_or_else(|| accepted.to_owned()),
            None,
        );
        self.report_region(report);
        true
    }

    fn report_region(&self, report: &mut Report<'_>) {
        let Some((actual, configured)) = self.folder.region().zip(self.folder.configured_region()) else { return };
        if actual == configured {
            report.add("region", Outcome::Passed, actual, None);
            return;
        }

        let setting = if self.purpose == Purpose::Anything { "fs.s3a.endpoint.region" } else { "client.region" };
        let detail = format!("The bucket is in the region {actual}, not in {configured}.");
        let remedy = format!("Requests follow it there. To save the first round trip, set {setting} to {actual}.");
        report.add("region", Outcome::Warning, detail, Some(remedy));
    }

    /// Returns the new object.
    async fn write(&mut self, report: &mut Report<'_>) -> Option<Remote> {
        let object = self.scratch.join(PLAIN);
        let put = async { object.client().put(object.key(), CONTENT.into()).await.map_err(remote_error) };
        report.run(self.step("write", Access::Write), Box::pin(put)).await?;
        self.created.push(object.clone());
        Some(object)
    }

    /// Commits as Delta tables, checkpoints and file sinks do: of two writers of one name, the second must lose.
    async fn write_conditionally(&mut self, report: &mut Report<'_>) {
        if self.purpose != Purpose::Anything {
            return;
        }
        let store = Store::new(self.scratch.clone().into());
        let step = self.step("conditional write", Access::Write);
        let commit_twice = async {
            if !store.put_if_absent(CONDITIONAL, b"first".to_vec(), &[]).await? {
                return Err(failure("The store says that a new object exists already."));
            }
            self.created.push(self.scratch.join(CONDITIONAL));

            match store.put_if_absent(CONDITIONAL, b"second".to_vec(), &[]).await {
                Ok(false) => Ok(()),
                Ok(true) => Err(failure("A second writer has replaced an object that only the first should create.")),
                // The store has rejected the put, and the step `read` reports why the object could not be read back.
                Err(error) if Cause::of(&error) == Some(Cause::Permission) => Ok(()),
                Err(error) => Err(error),
            }
        };
        report.run(step, Box::pin(commit_twice)).await;
    }

    async fn upload_parts(&mut self, report: &mut Report<'_>) {
        let object = self.scratch.join(MULTIPART);
        let step = Step { timeout: UPLOAD_TIMEOUT, ..self.step("multipart upload", Access::Multipart) };
        let mut is_open = false;
        let uploads = async {
            let mut upload = object.client().put_multipart(object.key()).await?;
            is_open = true;
            if let Err(error) = complete_in_two_parts(&mut *upload).await {
                is_open = upload.abort().await.is_err();
                return Err(error);
            }
            is_open = false;
            self.created.push(object.clone());

            // A pipeline aborts the uploads of a task that fails.
            let mut abandoned = object.client().put_multipart(object.key()).await?;
            is_open = true;
            abandoned.abort().await?;
            is_open = false;
            Ok(())
        };
        report.run(step, Box::pin(uploads.map_err(remote_error))).await;

        if is_open {
            let remedy = "Abort it, or let a lifecycle rule do so: stores charge for its parts.";
            report.leftover(format!("A multipart upload to {object} is still open."), remedy);
        }
    }

    /// Asks whether the folder's path is taken, as a write of plain files does.
    async fn look_up(&self) -> Result<(), SparkError> {
        if self.purpose != Purpose::Anything {
            return Ok(());
        }
        let folder = Store::new(self.folder.clone().into());
        within(STEP_TIMEOUT, Box::pin(folder.try_exists(""))).await.map(drop)
    }

    /// None if it fails. If nothing could be written, the result is an object of the user's to read, if there is one.
    async fn list(&self, written: Option<&Remote>, report: &mut Report<'_>) -> Option<Option<Remote>> {
        let client = self.folder.client();
        let listing = async {
            let Some(written) = written else {
                let mut objects = client.list(Some(self.folder.key())).try_filter(|it| std::future::ready(it.size > 0));
                let first = objects.try_next().await.map_err(remote_error)?;
                return Ok(first.map(|object| self.folder.with_key(object.location)));
            };

            let listed = client.list_with_delimiter(Some(self.scratch.key())).await.map_err(remote_error)?;
            if !listed.objects.iter().any(|object| object.location == *written.key()) {
                return Err(failure("A listing lacks an object that was just written, so readers would miss commits."));
            }
            Ok(None)
        };
        report.run(self.step("list", Access::List), Box::pin(listing)).await
    }

    async fn read(&self, written: Option<Remote>, listed: Option<Remote>, report: &mut Report<'_>) {
        let step = self.step("read", Access::Read);
        match (written, listed) {
            (Some(written), _) => report.run(step, Box::pin(read_back(&written))).await,
            (None, Some(listed)) => {
                let first_byte = async { listed.client().get_range(listed.key(), 0..1).await.map_err(remote_error) };
                report.run(step, Box::pin(first_byte)).await.map(drop)
            }
            (None, None) => {
                report.skip(step.name, "no object to read");
                None
            }
        };
    }

    /// True if the created objects are gone.
    async fn delete(&self, report: &mut Report<'_>) -> bool {
        if self.created.is_empty() {
            report.skip("delete", "needs write");
            return false;
        }
        if self.purpose == (Purpose::CatalogTable { may_delete: false }) {
            report.skip("delete", "the catalog deletes files itself (s3.delete-enabled=false)");
            return false;
        }

        let keys: Vec<_> = self.created.iter().map(|object| Ok(object.key().clone())).collect();
        let deleted = self.scratch.client().delete_stream(stream::iter(keys).boxed());
        let deletion = async { deleted.try_collect::<Vec<_>>().await.map_err(remote_error) };
        if report.run(self.step("delete", Access::Delete), Box::pin(deletion)).await.is_none() {
            report.leftover(format!("The objects of this check are still in {}.", self.scratch), "Delete that folder.");
            return false;
        }
        true
    }
}

async fn complete_in_two_parts(upload: &mut dyn MultipartUpload) -> Result<(), Error> {
    upload.put_part(PutPayload::from(vec![0; PART_BYTES])).await?;
    upload.put_part(CONTENT.into()).await?;
    upload.complete().await.map(drop)
}

/// Reads an object whole, and a range of it, as a scan of parquet does.
async fn read_back(object: &Remote) -> Result<(), SparkError> {
    let client = object.client();
    let whole = client.get(object.key()).await.map_err(remote_error)?;
    let whole = whole.bytes().await.map_err(remote_error)?;
    let range = client.get_range(object.key(), 3..9).await.map_err(remote_error)?;

    if whole != CONTENT || range != CONTENT[3..9] {
        return Err(failure("The store has returned other bytes than were written."));
    }
    Ok(())
}
