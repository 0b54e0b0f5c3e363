//! Topics that take only records which name a schema of the registry.

use andiron_protocol::batch::{Batch, BatchError, Record, RecordFacts, RecordField, walk_records_with};
use andiron_registry::{Framing, KEY_HEADER, State, VALUE_HEADER};
use andiron_storage::{AppendError, RecordErrors};

/// The subjects that must have the schemas of a topic's keys and values; `None` where validation is off.
#[derive(Debug, Default)]
pub struct SchemaCheck {
    key: Option<String>,
    value: Option<String>,
}

impl SchemaCheck {
    pub(crate) fn new(topic: &str, (keys, values): (bool, bool)) -> SchemaCheck {
        SchemaCheck { key: keys.then(|| format!("{topic}-key")), value: values.then(|| format!("{topic}-value")) }
    }

    /// Whether neither keys nor values are validated.
    pub fn is_off(&self) -> bool {
        self.key.is_none() && self.value.is_none()
    }

    /// Validates a batch, and returns the facts that the log would otherwise read from its records again. A corrupt
    /// batch has none: the log reports it.
    pub fn check(&self, state: &State, records: &[u8]) -> Result<Option<RecordFacts>, AppendError> {
        let Ok(batch) = Batch::first(records) else { return Ok(None) };
        let (mut keys, mut values) = (framing(state, &self.key), framing(state, &self.value));
        let mut all_framed = true;
        let walked = walk_records_with(&batch, &mut |field, prefix| {
            let framing = if field == RecordField::Key { &mut keys } else { &mut values };
            if let Some(framing) = framing {
                all_framed = all_framed && framing.accepts(prefix, || None);
            }
        });
        let Ok(facts) = walked else { return Ok(None) };
        if all_framed || batch.check_crc().is_err() {
            return Ok(Some(facts));
        }
        self.refusal(state, &batch).map_err(AppendError::Corrupt)?.map_or(Ok(Some(facts)), Err)
    }

    /// Decodes whole records, whose headers may name the schema, and lists the invalid ones.
    fn refusal(&self, state: &State, batch: &Batch<'_>) -> Result<Option<AppendError>, BatchError> {
        let (mut scratch, mut errors) = (Vec::new(), RecordErrors::default());
        let (mut keys, mut values) = (framing(state, &self.key), framing(state, &self.value));
        for (batch_index, record) in (0..).zip(batch.records(&mut scratch)?) {
            let record = record?;
            let mut check = |framing: &mut Option<Framing<'_>>, data: Option<&[u8]>, name: &[u8], what: &str| {
                let (Some(framing), Some(data)) = (framing, data) else { return };
                if !framing.accepts(data, || header(&record, name)) {
                    let subject = framing.subject();
                    errors.add(batch_index, &format!("The {what} names no schema of the subject {subject}"));
                }
            };
            check(&mut keys, record.key, KEY_HEADER, "key");
            check(&mut values, record.value, VALUE_HEADER, "value");
        }
        Ok(errors.refusal())
    }
}

fn framing<'s>(state: &'s State, subject: &'s Option<String>) -> Option<Framing<'s>> {
    subject.as_deref().map(|subject| Framing::new(state, subject))
}

/// The last header of this name counts.
fn header<'a>(record: &Record<'a>, name: &[u8]) -> Option<&'a [u8]> {
    let headers = record.headers.clone().map_while(Result::ok);
    headers.filter(|(key, _)| *key == name).last().and_then(|(_, value)| value)
}
