//! Parts of the specs with which scans and writers are sent to workers.

use andiron_operators::codec::{Blob, Decoder, Encoder};
use andiron_store::Location;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{Expr, lit};

/// The location, if workers can reach it.
pub fn shared(location: &Location, encoder: &Encoder<'_>) -> Result<Location> {
    location.local().map_or(Ok(()), |path| encoder.require_shared(path))?;
    Ok(location.clone())
}

pub fn encode_values(values: &[ScalarValue], encoder: &Encoder<'_>) -> Result<Vec<Blob>> {
    values.iter().map(|value| encoder.logical_expr(&lit(value.clone()))).collect()
}

pub fn decode_values(values: &[Blob], decoder: &Decoder<'_>) -> Result<Vec<ScalarValue>> {
    let value = |blob: &Blob| match decoder.logical_expr(*blob)? {
        Expr::Literal(value, _) => Ok(value),
        _ => internal_err!("an encoded value is not a literal"),
    };
    values.iter().map(value).collect()
}
