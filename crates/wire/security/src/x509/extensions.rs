//! The extensions of a certificate that its validation depends on (RFC 5280, section 4.2).

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::name::Name;
use crate::der::{DerError, INTEGER, OCTET_STRING, Reader, SEQUENCE, context, dotted, primitive};
use crate::limits::EXTENSION_ENTRIES_MAX;

/// The content of an object id.
pub(super) type Id<'a> = &'a [u8];

/// The prefix 2.5.29 of the standard extensions.
const STANDARD: &[u8] = &[0x55, 0x1d];
const NETSCAPE_TYPE: &[u8] = &[0x60, 0x86, 0x48, 1, 0x86, 0xf8, 0x42, 1, 1];

pub(super) const ANY_POLICY: Id<'_> = &[0x55, 0x1d, POLICIES, 0];

const SUBJECT_KEY_ID: u8 = 14;
const KEY_USAGE: u8 = 15;
const ALTERNATIVE_NAMES: u8 = 17;
const BASIC_CONSTRAINTS: u8 = 19;
const NAME_CONSTRAINTS: u8 = 30;
const POLICIES: u8 = 32;
const POLICY_MAPPINGS: u8 = 33;
const AUTHORITY_KEY_ID: u8 = 35;
const POLICY_CONSTRAINTS: u8 = 36;
const EXTENDED_KEY_USAGE: u8 = 37;
const INHIBIT_ANY_POLICY: u8 = 54;

#[derive(Debug, Default)]
pub(crate) struct Extensions<'a> {
    pub(crate) alternative_names: Vec<GeneralName<'a>>,
    has_critical_names: bool,
    /// With `CA:TRUE`, how many authorities may follow.
    pub(super) path_length: Option<u32>,
    pub(super) key_usage: Option<u8>,
    pub(super) extended_key_usage: Option<Vec<String>>,
    pub(super) netscape_type: Option<u8>,
    pub(super) key_id: Option<&'a [u8]>,
    pub(super) issuer_key_id: Option<&'a [u8]>,
    pub(super) issuer_serial: Option<&'a [u8]>,
    pub(super) permitted: Vec<GeneralName<'a>>,
    pub(super) excluded: Vec<GeneralName<'a>>,
    pub(super) policies: Vec<Id<'a>>,
    pub(super) has_critical_qualifiers: bool,
    /// The issuer's policy and the subject's.
    pub(super) policy_mappings: Vec<(Id<'a>, Id<'a>)>,
    pub(super) require_policy_after: Option<u32>,
    pub(super) inhibit_mapping_after: Option<u32>,
    pub(super) inhibit_any_policy_after: Option<u32>,
    /// An extension that must not be ignored, and that Java does not understand.
    pub(super) unrecognized: Option<Id<'a>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum GeneralName<'a> {
    Email(String),
    Dns(String),
    Directory(Name<'a>),
    Uri(String),
    /// In a constraint, the mask follows the address.
    Address(Vec<u8>),
    /// The tag and the content.
    Other(u8, &'a [u8]),
}

impl From<IpAddr> for GeneralName<'_> {
    fn from(address: IpAddr) -> Self {
        GeneralName::Address(match address {
            IpAddr::V4(address) => address.octets().into(),
            IpAddr::V6(address) => address.octets().into(),
        })
    }
}

impl<'a> GeneralName<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DerError> {
        let value = reader.any()?;
        let text = || String::from_utf8_lossy(value.content).to_ascii_lowercase();
        Ok(match value.tag {
            0x81 => GeneralName::Email(text()),
            0x82 => GeneralName::Dns(text()),
            0xa4 => GeneralName::Directory(Name::read(&mut Reader::new(value.content))?),
            0x86 => GeneralName::Uri(text()),
            0x87 => GeneralName::Address(value.content.to_vec()),
            other => GeneralName::Other(other, value.content),
        })
    }
}

impl<'a> Extensions<'a> {
    pub(super) fn parse(list: &'a [u8]) -> Result<Self, DerError> {
        let (mut extensions, mut seen) = (Extensions::default(), BTreeSet::new());
        let mut list = Reader::new(list).enter(SEQUENCE)?;
        while !list.is_empty() {
            let mut extension = list.enter(SEQUENCE)?;
            let (id, is_critical) = (extension.object_id()?, extension.flag()?);
            let read = extensions.read(id, is_critical, Reader::new(extension.value(OCTET_STRING)?.content));
            // As in Java, a damaged extension counts as absent, but not if that would lift a restriction.
            let grants = matches!(
                id.strip_prefix(STANDARD),
                Some([ALTERNATIVE_NAMES | BASIC_CONSTRAINTS | POLICIES | SUBJECT_KEY_ID | AUTHORITY_KEY_ID])
            );
            if !seen.insert(id) || read.is_err() && (is_critical || !grants) {
                return Err(DerError);
            }
        }
        Ok(extensions)
    }

    /// Whether the subject may be empty.
    pub(super) fn replaces_subject(&self) -> bool {
        self.has_critical_names && !self.alternative_names.is_empty()
    }

    fn read(&mut self, id: Id<'a>, is_critical: bool, mut value: Reader<'a>) -> Result<(), DerError> {
        match id.strip_prefix(STANDARD) {
            Some([ALTERNATIVE_NAMES]) => {
                self.alternative_names = entries(value.enter(SEQUENCE)?, GeneralName::read)?;
                self.has_critical_names = is_critical;
            }
            Some([BASIC_CONSTRAINTS]) => {
                let mut fields = value.enter(SEQUENCE)?;
                self.path_length = fields.flag()?.then_some(fields.optional_number(INTEGER)?.unwrap_or(u32::MAX));
            }
            Some([KEY_USAGE]) => self.key_usage = Some(value.first_bits()?),
            Some([EXTENDED_KEY_USAGE]) => {
                self.extended_key_usage = Some(entries(value.enter(SEQUENCE)?, |ids| ids.object_id().map(dotted))?);
            }
            Some([NAME_CONSTRAINTS]) => {
                let mut fields = value.enter(SEQUENCE)?;
                (self.permitted, self.excluded) = (subtrees(&mut fields, 0)?, subtrees(&mut fields, 1)?);
                fields.is_empty().then_some(()).ok_or(DerError)?;
            }
            Some([POLICIES]) => {
                self.policies = entries(value.enter(SEQUENCE)?, |policies| {
                    let mut policy = policies.enter(SEQUENCE)?;
                    let id = policy.object_id()?;
                    self.has_critical_qualifiers |= is_critical && id != ANY_POLICY && !policy.is_empty();
                    Ok(id)
                })?;
            }
            Some([POLICY_MAPPINGS]) => {
                self.policy_mappings = entries(value.enter(SEQUENCE)?, |mappings| {
                    let mut mapping = mappings.enter(SEQUENCE)?;
                    Ok((mapping.object_id()?, mapping.object_id()?))
                })?;
            }
            Some([POLICY_CONSTRAINTS]) => {
                let mut fields = value.enter(SEQUENCE)?;
                self.require_policy_after = fields.optional_number(primitive(0))?;
                self.inhibit_mapping_after = fields.optional_number(primitive(1))?;
            }
            Some([INHIBIT_ANY_POLICY]) if is_critical => self.inhibit_any_policy_after = Some(value.number()?),
            // Java understands the others only if they are not critical.
            _ if is_critical => self.unrecognized = Some(id),
            Some([SUBJECT_KEY_ID]) => self.key_id = Some(value.value(OCTET_STRING)?.content),
            Some([AUTHORITY_KEY_ID]) => {
                let mut fields = value.enter(SEQUENCE)?;
                self.issuer_key_id = fields.optional(primitive(0))?.map(|id| id.content);
                let _issuers_issuer = fields.optional(context(1))?;
                self.issuer_serial = fields.optional(primitive(2))?.map(|serial| serial.content);
            }
            _ if id == NETSCAPE_TYPE => self.netscape_type = Some(value.first_bits()?),
            _ => {}
        }
        Ok(())
    }
}

fn entries<'a, T>(
    list: Reader<'a>,
    read: impl FnMut(&mut Reader<'a>) -> Result<T, DerError>,
) -> Result<Vec<T>, DerError> {
    Some(list.all(read)?).filter(|entries| entries.len() <= EXTENSION_ENTRIES_MAX).ok_or(DerError)
}

/// The bases of the subtrees in the field `[number]`. RFC 5280 forbids a minimum or maximum depth.
fn subtrees<'a>(fields: &mut Reader<'a>, number: u8) -> Result<Vec<GeneralName<'a>>, DerError> {
    let list = fields.optional(context(number))?.map(|list| list.content).unwrap_or_default();
    entries(Reader::new(list), |subtrees| {
        let mut subtree = subtrees.enter(SEQUENCE)?;
        let (base, minimum) = (GeneralName::read(&mut subtree)?, subtree.optional_number(primitive(0))?);
        (minimum.unwrap_or(0) == 0 && subtree.is_empty()).then_some(base).ok_or(DerError)
    })
}
