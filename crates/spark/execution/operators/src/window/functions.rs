//! The results of a window function for the rows of a chunk.

use std::ops::Range;
use std::sync::Arc;

use andiron_functions::aggregates::frames::{self, Kernel};
use arrow::array::{ArrayRef, AsArray, Float64Array, UInt64Array};
use arrow::compute::concat_batches;
use arrow::datatypes::DataType;
use datafusion_common::Result;
use datafusion_physical_expr::expressions::Literal;

use super::Call;
use super::chunk::Chunk;
use super::frames::{Edge, Frames};
use crate::codec::{call_flags, window_aggregate, window_filter, window_function};
use crate::columns::concatenated;

/// Returns the results for the next rows of the chunk.
pub(super) type Results = Box<dyn FnMut(&Chunk, Range<usize>) -> Result<ArrayRef> + Send>;

pub(super) fn results(call: &Call, chunk: &Chunk) -> Result<Results> {
    let Some(flags) = call_flags(call).filter(|flags| !flags.is_reversed) else { return by_partition(call, chunk) };
    let own_frames = || Frames::new(call.get_window_frame(), chunk);
    if let Some(aggregate) = window_aggregate(call) {
        let args = call.expressions().iter().map(|arg| chunk.values(arg)).collect::<Result<_>>()?;
        let filter = window_filter(call, chunk.batches[0].schema_ref()).map(|it| chunk.values(&it)).transpose()?;
        let kernel =
            frames::aggregate(aggregate, call.get_window_frame(), args, filter.as_ref().map(AsArray::as_boolean))?;
        return Ok(over(own_frames()?, kernel));
    }

    let Some(function) = window_function(call) else { return by_partition(call, chunk) };
    let args = function.args();
    let nth = |frames, n| Ok(over(frames, frames::nth(chunk.values(&args[0])?, n, flags.ignore_nulls)?));
    let literal = args.last().and_then(|last| last.downcast_ref::<Literal>()).map(Literal::value);
    let number = literal.and_then(|it| i32::try_from(it.cast_to(&DataType::Int32).ok()?).ok());
    let number = number.filter(|number| *number > 0).map(|number| number as isize);
    match (function.fun().name(), args.len(), number) {
        ("row_number", ..) => Ok(Box::new(|chunk, rows| {
            Ok(integers(chunk.partitions.of(rows).map(|(row, partition)| row - partition.start + 1)))
        })),
        ("rank", ..) => Ok(Box::new(|chunk, rows| {
            Ok(integers(with_peers(chunk, rows)?.map(|(partition, peers)| peers.start - partition.start + 1)))
        })),
        ("dense_rank", ..) => Ok(dense_rank()),
        ("percent_rank", ..) => {
            Ok(ratios(|partition, peers| (peers.start - partition.start, partition.len().max(2) - 1)))
        }
        ("cume_dist", ..) => Ok(ratios(|partition, peers| (peers.end - partition.start, partition.len()))),
        ("ntile", 1, Some(buckets)) => Ok(Box::new(move |chunk, rows| {
            let bucket = |(row, all): (usize, Range<usize>)| bucket(row - all.start, all.len(), buckets as usize);
            Ok(integers(chunk.partitions.of(rows).map(bucket)))
        })),
        ("lag", 2, Some(offset)) => nth(Frames(Edge::FIRST, Edge::Rows(-1)), -offset),
        ("lead", 2, Some(offset)) => nth(Frames(Edge::Rows(1), Edge::LAST), offset),
        ("nth_value", 2, Some(n)) => nth(own_frames()?, n),
        ("first_value", 1, _) => nth(own_frames()?, 1),
        ("last_value", 1, _) => nth(own_frames()?, -1),
        _ => by_partition(call, chunk),
    }
}

fn over(mut frames: Frames, mut kernel: Kernel) -> Results {
    Box::new(move |chunk, rows| kernel(&frames.next(chunk, rows)?))
}

/// DataFusion's evaluation of any call.
fn by_partition(call: &Call, chunk: &Chunk) -> Result<Results> {
    let all = concat_batches(chunk.batches[0].schema_ref(), &chunk.batches)?;
    let parts = chunk.partitions.ranges().map(|rows| call.evaluate(&all.slice(rows.start, rows.len())));
    let results = concatenated(&parts.collect::<Result<Vec<_>>>()?)?;
    Ok(Box::new(move |_, rows| Ok(results.slice(rows.start, rows.len()))))
}

fn integers(values: impl Iterator<Item = usize>) -> ArrayRef {
    Arc::new(UInt64Array::from(Vec::from_iter(values.map(|value| value as u64))))
}

/// The partition and the peers of each row.
fn with_peers(chunk: &Chunk, rows: Range<usize>) -> Result<impl Iterator<Item = (Range<usize>, Range<usize>)>> {
    let peers = chunk.peers()?.of(rows.clone());
    Ok(chunk.partitions.of(rows).zip(peers).map(|((_, partition), (_, peers))| (partition, peers)))
}

fn dense_rank() -> Results {
    let (mut rank, mut last_start) = (0, 0);
    Box::new(move |chunk, rows| {
        Ok(integers(with_peers(chunk, rows)?.map(|(partition, peers)| {
            rank = if peers.start == partition.start { 1 } else { rank + usize::from(peers.start != last_start) };
            last_start = peers.start;
            rank
        })))
    })
}

fn ratios(terms: fn(Range<usize>, Range<usize>) -> (usize, usize)) -> Results {
    Box::new(move |chunk, rows| {
        let terms = with_peers(chunk, rows)?.map(|(partition, peers)| terms(partition, peers));
        Ok(Arc::new(Float64Array::from(Vec::from_iter(terms.map(|(part, whole)| part as f64 / whole as f64)))))
    })
}

/// The first buckets get one more row each if the rows cannot be divided evenly.
fn bucket(position: usize, rows: usize, buckets: usize) -> usize {
    let (size, larger) = (rows / buckets, rows % buckets);
    1 + if position < larger * (size + 1) { position / (size + 1) } else { (position - larger) / size }
}
