//! Locations as they are sent to workers: a local path is absolute, and an object has the settings of its client.
//! This form has credentials, so it must never be stored or logged.

use std::path::PathBuf;

use object_store::path::Path as Key;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use url::Url;

use crate::location::Location;
use crate::remote::Remote;
use crate::settings::{ClientSettings, Service};

/// Locations whose serialised form has the settings of each bucket only once.
pub struct Locations(pub Vec<Location>);

#[derive(Serialize, Deserialize)]
enum Entry {
    Local(PathBuf),
    /// The index of the bucket, and the key.
    Remote(usize, String),
}

impl Serialize for Locations {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (mut buckets, mut entries) = (Vec::new(), Vec::new());
        for location in &self.0 {
            entries.push(match location {
                Location::Local(path) => Entry::Local(std::path::absolute(path).map_err(ser::Error::custom)?),
                Location::Remote(remote) => {
                    let settings = remote.settings.as_deref();
                    let settings =
                        settings.ok_or_else(|| ser::Error::custom("a bucket exists only in this process"))?;
                    let bucket = (remote.bucket.as_str(), settings);
                    let index = buckets.iter().position(|known| *known == bucket).unwrap_or_else(|| {
                        buckets.push(bucket);
                        buckets.len() - 1
                    });
                    Entry::Remote(index, remote.key().to_string())
                }
            });
        }
        (buckets, entries).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Locations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (buckets, entries): (Vec<(String, ClientSettings)>, Vec<Entry>) = Deserialize::deserialize(deserializer)?;
        let roots = buckets.into_iter().map(|(url, settings)| {
            let url = Url::parse(&url).map_err(de::Error::custom)?;
            let service = Service::of(url.scheme()).ok_or_else(malformed)?;
            Remote::with_settings(service, url, settings).map_err(de::Error::custom)
        });
        let roots = roots.collect::<Result<Vec<_>, D::Error>>()?;
        let location = |entry| match entry {
            Entry::Local(path) => Some(Location::Local(path)),
            Entry::Remote(index, key) => Some(Location::Remote(roots.get(index)?.with_key(Key::parse(key).ok()?))),
        };
        entries.into_iter().map(location).collect::<Option<_>>().map(Self).ok_or_else(malformed)
    }
}

impl Serialize for Location {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Locations(vec![self.clone()]).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Location {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Locations::deserialize(deserializer)?.0.pop().ok_or_else(malformed)
    }
}

fn malformed<E: de::Error>() -> E {
    E::custom("a location is malformed")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use andiron_values::conf::Conf;

    use super::*;

    #[test]
    fn credentials_are_sent_once_and_local_paths_are_absolute() {
        let conf = Conf::default();
        conf.insert("fs.s3a.endpoint", "http://127.0.0.1:1");
        conf.insert("fs.s3a.access.key", "id");
        conf.insert("fs.s3a.secret.key", "k3y");
        let sent = ["s3a://b/k=x%3Ay/a b", "s3a://b", "a/b"].map(|path| Location::parse(path, &conf).unwrap());

        let text = serde_json::to_string(&Locations(sent.to_vec())).unwrap();
        assert_eq!(text.matches("k3y").count(), 1);
        let Locations(received) = serde_json::from_str(&text).unwrap();
        assert_eq!(received, sent.each_ref().map(Location::absolute));
        assert!(Arc::ptr_eq(&received[0].remote().unwrap().client(), &sent[0].remote().unwrap().client()));
    }
}
