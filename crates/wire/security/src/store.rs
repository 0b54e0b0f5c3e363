//! Loads the key stores and trust stores that the properties name.

use std::path::Path;

use crate::der::DerError;
use crate::pbe::PbeError;
use crate::secret::Secret;
use crate::{jks, pem, pkcs12};

const CERTIFICATE: &str = "CERTIFICATE";
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// One entry of a store.
#[derive(Debug)]
pub(crate) enum Entry {
    /// A private key, if it could be decrypted, and its certificate with those of its issuers.
    Key { key: Result<Vec<u8>, PbeError>, chain: Vec<Vec<u8>> },
    /// A trusted certificate.
    Trusted(Vec<u8>),
}

/// Why a store cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("Invalid keystore format: the file is damaged")]
    Malformed,
    #[error("keystore password was incorrect")]
    Password,
    #[error("its entries are encrypted and no password is given")]
    Locked,
    #[error("a store of the type {0} cannot be read")]
    UnknownType(String),
    #[error("certificates that are not of the type X.509 cannot be read")]
    NotX509,
    #[error("a store signed by a key instead of a password cannot be read")]
    SignedByKey,
    #[error("content encrypted for a certificate cannot be read")]
    EncryptedForCertificate,
    #[error("Invalid keystore format: the file is in JCEKS, which keytool -importkeystore can turn into PKCS12")]
    Jceks,
    #[error("Invalid keystore format: the file is in PEM, which is another type")]
    Pem,
    #[error(transparent)]
    Cipher(PbeError),
    #[error("there is no such file")]
    NotFound,
    #[error("{0}")]
    Io(String),
    #[error("there is no certificate in it")]
    NoCertificate,
    #[error("there is no private key with a certificate in it")]
    NoKey,
    #[error("the password of its key was incorrect (ssl.key.password)")]
    KeyPassword,
    #[error("its key: {0}")]
    Key(PbeError),
}

impl StoreError {
    /// The setting to check, after `ssl.keystore.` or `ssl.truststore.`.
    fn setting(&self) -> Option<&'static str> {
        match self {
            Self::Password | Self::Locked | Self::SignedByKey => Some("password"),
            Self::UnknownType(_) | Self::NotX509 | Self::Pem => Some("type"),
            Self::Io(_) | Self::KeyPassword => None,
            Self::Malformed
            | Self::EncryptedForCertificate
            | Self::Jceks
            | Self::Cipher(_)
            | Self::NotFound
            | Self::NoCertificate
            | Self::NoKey
            | Self::Key(_) => Some("location"),
        }
    }
}

impl From<DerError> for StoreError {
    fn from(_: DerError) -> Self {
        StoreError::Malformed
    }
}

impl From<PbeError> for StoreError {
    fn from(error: PbeError) -> Self {
        match error {
            PbeError::Malformed => StoreError::Malformed,
            PbeError::Password => StoreError::Password,
            unsupported @ PbeError::Unsupported(_) => StoreError::Cipher(unsupported),
        }
    }
}

/// The properties of one store, `ssl.keystore.*` or `ssl.truststore.*`.
#[derive(Debug, Clone)]
pub(crate) struct StoreSettings {
    pub(crate) kind: String,
    pub(crate) location: Option<String>,
    pub(crate) password: Option<Secret>,
}

/// A key with the certificates that a broker is shown.
pub(crate) struct KeyPair {
    pub(crate) key: Vec<u8>,
    pub(crate) chain: Vec<Vec<u8>>,
}

impl StoreSettings {
    pub(crate) fn is_pem(&self) -> bool {
        self.kind.eq_ignore_ascii_case("PEM")
    }

    /// Whether Java knows the type; either of its two files can be read under the name of the other, as in Java.
    fn check_kind(&self) -> Result<(), StoreError> {
        let known = ["JKS", "PKCS12"].iter().any(|kind| self.kind.eq_ignore_ascii_case(kind));
        if known { Ok(()) } else { Err(StoreError::UnknownType(self.kind.clone())) }
    }

    fn entries(&self, location: &str, key_password: Option<&Secret>) -> Result<Vec<Entry>, StoreError> {
        let file = &read(location)?;
        self.check_kind()?;

        let password = self.password.as_ref().map(Secret::expose);
        let key_password = key_password.map(Secret::expose).or(password).unwrap_or_default();
        match file.first_chunk::<4>() {
            Some(&jks::MAGIC) => jks::read(file, password, key_password),
            Some(&JCEKS_MAGIC) => Err(StoreError::Jceks),
            Some([0x30, ..]) => pkcs12::read(file, password, key_password),
            _ if String::from_utf8_lossy(file).contains("-----BEGIN") => Err(StoreError::Pem),
            _ => Err(StoreError::Malformed),
        }
    }

    /// The trusted certificates, and those of the store's own keys, as `PKIX` of Java takes them.
    pub(crate) fn trusted(&self, location: &str) -> Result<Vec<Vec<u8>>, String> {
        let failed = |error| self.failed(location, &error, "ssl.truststore");
        let entries = self.entries(location, None).map_err(failed)?;
        let certificates: Vec<Vec<u8>> = entries
            .into_iter()
            .filter_map(|entry| match entry {
                Entry::Trusted(certificate) => Some(certificate),
                Entry::Key { chain, .. } => chain.into_iter().next(),
            })
            .collect();
        if certificates.is_empty() {
            return Err(failed(StoreError::NoCertificate));
        }
        Ok(certificates)
    }

    /// The keys with their certificates.
    pub(crate) fn keys(&self, location: &str, key_password: Option<&Secret>) -> Result<Vec<KeyPair>, String> {
        let failed = |error| self.failed(location, &error, "ssl.keystore");
        let entries = self.entries(location, key_password).map_err(failed)?;
        let mut keys = Vec::new();
        for entry in entries {
            if let Entry::Key { key, chain } = entry
                && !chain.is_empty()
            {
                let key = key.map_err(|error| match error {
                    PbeError::Password => failed(StoreError::KeyPassword),
                    other => failed(StoreError::Key(other)),
                })?;
                keys.push(KeyPair { key, chain });
            }
        }
        if keys.is_empty() {
            return Err(failed(StoreError::NoKey));
        }
        Ok(keys)
    }

    /// In the words of Java's client, with the setting to look at.
    fn failed(&self, location: &str, error: &StoreError, prefix: &str) -> String {
        let hint = error.setting().map(|setting| format!(" ({prefix}.{setting})")).unwrap_or_default();
        format!("Failed to load SSL keystore {location} of type {}: {error}{hint}", self.kind)
    }
}

fn read(location: &str) -> Result<Vec<u8>, StoreError> {
    std::fs::read(Path::new(location)).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => StoreError::NotFound,
        _ => StoreError::Io(error.to_string()),
    })
}

/// The text of a PEM file.
pub(crate) fn read_pem(location: &str, setting: &str) -> Result<Secret, String> {
    let bytes =
        read(location).map_err(|error| format!("Failed to load PEM SSL keystore {location}: {error} ({setting})"))?;
    // Comments may be in any encoding; what counts is ASCII.
    Ok(Secret::new(&String::from_utf8_lossy(&bytes)))
}

/// The certificates of a PEM text.
pub(crate) fn pem_certificates(text: &Secret, source: &str) -> Result<Vec<Vec<u8>>, String> {
    let entries =
        pem::entries(text.expose()).map_err(|error| format!("Invalid PEM keystore configs: {error} ({source})"))?;
    let is_certificate = |label: &str| label.ends_with(CERTIFICATE);
    let found: Vec<Vec<u8>> = entries.into_iter().filter(|e| is_certificate(&e.label)).map(|e| e.der).collect();
    if found.is_empty() {
        return Err(format!("Invalid PEM keystore configs: No matching CERTIFICATE entries in PEM file ({source})"));
    }
    Ok(found)
}

/// The one private key of a PEM text. Beside PKCS #8, which is all that Java takes, the forms of OpenSSL can be read.
/// Errors name the key by `source` and its password by `password_setting`.
pub(crate) fn pem_key(
    text: &Secret,
    password: Option<&Secret>,
    source: &str,
    password_setting: &str,
) -> Result<Vec<u8>, String> {
    let invalid = |what: String| format!("Invalid PEM keystore configs: {what} ({source})");
    let entries = pem::entries(text.expose()).map_err(invalid)?;
    let mut keys: Vec<pem::Entry> = entries.into_iter().filter(|entry| entry.label.ends_with("PRIVATE KEY")).collect();
    let key = match keys.len() {
        1 => keys.remove(0),
        0 => return Err(invalid("No matching PRIVATE KEY entries in PEM file".to_owned())),
        more => return Err(invalid(format!("Expected one private key, but found {more}"))),
    };
    if key.label != "ENCRYPTED PRIVATE KEY" {
        return Ok(key.der);
    }
    let Some(password) = password else {
        return Err(format!(
            "Invalid PEM keystore configs: the private key is encrypted and {password_setting} is not set"
        ));
    };
    let plain = crate::pbe::decrypt_key(&key.der, password.expose());
    match plain.and_then(|plain| if crate::pbe::is_private_key(&plain) { Ok(plain) } else { Err(PbeError::Password) }) {
        Ok(plain) => Ok(plain),
        Err(PbeError::Password) => Err(format!(
            "Invalid PEM keystore configs: the password of the private key was incorrect ({password_setting})"
        )),
        Err(error) => Err(invalid(format!("the private key: {error}"))),
    }
}
