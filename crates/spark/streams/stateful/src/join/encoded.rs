//! A join as it is sent to workers. Its columns lose their qualifiers; their internal names are unique.

use std::sync::Arc;

use andiron_operators::codec::{Blob, Decoder, Encoder};
use arrow::datatypes::SchemaRef;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use serde::{Deserialize, Serialize};

use super::bounds::Bound;
use super::condition::{Condition, Key};
use super::{LEFT, RIGHT, StreamJoin};

#[derive(Serialize, Deserialize)]
pub(crate) struct EncodedJoin {
    join_type: String,
    schemas: [SchemaRef; 2],
    keys: Vec<([Blob; 2], bool)>,
    one_side: [Vec<Blob>; 2],
    pairs: Vec<Blob>,
    event_times: [Vec<usize>; 2],
    bounds: [Bound; 2],
}

fn of_sides<T, U>(sides: &[T; 2], convert: impl Fn(&T) -> Result<U>) -> Result<[U; 2]> {
    Ok([convert(&sides[LEFT])?, convert(&sides[RIGHT])?])
}

impl StreamJoin {
    pub(crate) fn encode(&self, encoder: &Encoder<'_>) -> Result<EncodedJoin> {
        let one = |expr: &Expr| encoder.logical_expr(&unnormalize_col(expr.clone()));
        let all = |exprs: &Vec<Expr>| exprs.iter().map(one).collect::<Result<Vec<_>>>();
        let keys = self.condition.keys.iter().map(|key| Ok((of_sides(&key.values, one)?, key.is_null_safe)));
        Ok(EncodedJoin {
            join_type: self.join_type.to_string(),
            schemas: self.schemas.each_ref().map(|schema| Arc::clone(schema.inner())),
            keys: keys.collect::<Result<_>>()?,
            one_side: of_sides(&self.condition.one_side, all)?,
            pairs: all(&self.condition.pairs)?,
            event_times: self.event_times.clone(),
            bounds: self.bounds.clone(),
        })
    }

    pub(crate) fn decode(encoded: EncodedJoin, decoder: &Decoder<'_>) -> Result<Self> {
        let EncodedJoin { join_type, schemas, keys, one_side, pairs, event_times, bounds } = encoded;
        let one = |blob: &Blob| decoder.logical_expr(*blob);
        let all = |blobs: &Vec<Blob>| blobs.iter().map(one).collect::<Result<Vec<_>>>();
        let keys =
            keys.into_iter().map(|(values, is_null_safe)| Ok(Key { values: of_sides(&values, one)?, is_null_safe }));
        let condition =
            Condition { keys: keys.collect::<Result<_>>()?, one_side: of_sides(&one_side, all)?, pairs: all(&pairs)? };
        let schemas = of_sides(&schemas, |schema| DFSchema::try_from(Arc::clone(schema)).map(Arc::new))?;
        Ok(Self { join_type: join_type.parse()?, schemas, condition, event_times, bounds })
    }
}
