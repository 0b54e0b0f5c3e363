//! The layouts of responses against the decoder.

use bytes::Bytes;

use crate::api;
use crate::guard::{Field, GuardError, Kind, check_response, responses};
use crate::messages::{ApiKey, ResponseKind};
use crate::schema::put_uvarint;

/// Writes a message from its layout, with an element in every array and every tagged field set.
struct Sample {
    version: i16,
    flexible: bool,
}

impl Sample {
    fn fields(&self, fields: &[Field]) -> Vec<u8> {
        let present = fields.iter().filter(|field| (field.from..=field.to).contains(&self.version));
        let (mut tagged, plain): (Vec<_>, Vec<_>) = present.partition(|field| field.tag.is_some());
        let mut out: Vec<u8> = plain.iter().flat_map(|field| self.kind(&field.kind)).collect();
        if self.flexible {
            tagged.sort_by_key(|field| field.tag);
            put_uvarint(tagged.len() as u32, &mut out);
            for field in tagged {
                let value = self.kind(&field.kind);
                put_uvarint(field.tag.unwrap(), &mut out);
                put_uvarint(value.len() as u32, &mut out);
                out.extend(value);
            }
        }
        out
    }

    fn kind(&self, kind: &Kind) -> Vec<u8> {
        let one = |wide: usize| if self.flexible { &[2][..] } else { &[0, 0, 0, 1][4 - wide..] };
        match kind {
            Kind::Fixed(size) => vec![1; *size],
            Kind::Text => [one(2), b"a"].concat(),
            Kind::Bytes => [one(4), b"a"].concat(),
            Kind::Array(element) => [one(4), &self.kind(element)].concat(),
            Kind::Struct(fields) => self.fields(fields),
            Kind::Optional(fields) => [&[1][..], &self.fields(fields)].concat(),
        }
    }
}

#[test]
fn the_decoder_reads_each_response_as_its_layout_says() {
    for offered in api::BROKER.iter().chain(api::CONTROLLER) {
        let (key, Some(layout)) = (offered.key, responses::layout(offered.key)) else { continue };
        for version in offered.min..=offered.max {
            let body = Sample { version, flexible: version >= layout.flexible_from }.fields(layout.fields);
            assert_eq!(check_response(key, version, &body), Ok(body.len()), "{key:?} version {version}");

            let mut rest = Bytes::from(body.clone());
            let decoded = ResponseKind::decode(key, &mut rest, version).unwrap();
            let mut again = bytes::BytesMut::new();
            decoded.encode(&mut again, version).unwrap();
            assert_eq!(again, body, "{key:?} version {version}");
            assert!((0..body.len()).all(|end| check_response(key, version, &body[..end]).is_err()));
        }
    }
}

#[test]
fn a_response_that_claims_more_elements_than_it_has_bytes_is_refused() {
    let refusal = GuardError::BeyondEnd { length: i32::MAX as u64, remaining: 0 };
    assert_eq!(check_response(ApiKey::ApiVersions, 0, b"\0\0\x7f\xff\xff\xff"), Err(refusal));
}
