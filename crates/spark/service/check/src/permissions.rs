//! The permission that each kind of request needs, in the terms of each service.

use andiron_store::{Remote, Service};

#[derive(Debug, Clone, Copy)]
pub(crate) enum Access {
    Write,
    Multipart,
    List,
    /// Asking whether an object has the name of the folder itself.
    Lookup,
    Read,
    Delete,
}

impl Access {
    /// What to grant so that this access to a folder succeeds.
    pub(crate) fn remedy(self, folder: &Remote) -> String {
        match Service::of(folder.url().scheme()) {
            Some(Service::S3) => self.on_s3(folder),
            Some(Service::Gcs) => {
                format!("Grant {} on the bucket, for example with the role Storage Object User.", self.of_google())
            }
            _ => format!(
                "Assign the role Storage Blob Data Contributor, or give the shared access signature the permission `{}`.",
                self.of_azure()
            ),
        }
    }

    fn on_s3(self, folder: &Remote) -> String {
        let bucket = folder.url().authority().to_owned();
        let objects = match folder.key().as_ref() {
            "" => format!("{bucket}/*"),
            prefix => format!("{bucket}/{prefix}/*"),
        };
        match self {
            Self::Write => {
                format!("Allow s3:PutObject on {objects}, and kms:GenerateDataKey if a KMS key encrypts it.")
            }
            Self::Multipart => format!(
                "Allow s3:PutObject and s3:AbortMultipartUpload on {objects}, and kms:Decrypt if a KMS key encrypts it."
            ),
            Self::List => format!("Allow s3:ListBucket on the bucket {bucket} itself, not only on its objects."),
            Self::Lookup => format!(
                "A write of plain files asks whether the path exists. Allow s3:GetObject and s3:ListBucket also for the \
                 name {} without a final slash, or write to a folder below it.",
                folder.key()
            ),
            Self::Read => format!("Allow s3:GetObject on {objects}, and kms:Decrypt if a KMS key encrypts it."),
            Self::Delete => format!("Allow s3:DeleteObject on {objects}."),
        }
    }

    fn of_google(self) -> &'static str {
        match self {
            Self::Write => "storage.objects.create",
            Self::Multipart => "storage.multipartUploads.create and storage.multipartUploads.abort",
            Self::List => "storage.objects.list",
            Self::Lookup | Self::Read => "storage.objects.get",
            Self::Delete => "storage.objects.delete",
        }
    }

    fn of_azure(self) -> char {
        match self {
            Self::Write | Self::Multipart => 'w',
            Self::List => 'l',
            Self::Lookup | Self::Read => 'r',
            Self::Delete => 'd',
        }
    }
}
