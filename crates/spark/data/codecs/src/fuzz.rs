//! A seeded mutation fuzzer for the columnar decoders. It shares its corpus and input format with the libFuzzer target
//! `records`, which cannot reach this crate without compiling DataFusion with sanitizers. See
//! docs/development/fuzzing.md.

use std::sync::Arc;

use andiron_values::Options;
use andiron_values::seeded::Random;
use arrow::array::Array;

use crate::kernel::BoundKernel;
use crate::records::Mode;
use crate::testing::records;
use crate::{avro, protobuf};

fn mutate(random: &mut Random, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=random.below(3) {
        let start = random.below(bytes.len() + 1);
        let end = bytes.len().min(start + random.below(4));
        let replacement = match random.below(5) {
            0 => Vec::new(),
            1 => [vec![0xFF; random.below(10)], vec![1]].concat(),
            2 => bytes[random.below(end + 1)..end].to_vec(),
            3 => (start..end).map(|_| random.below(8) as u8).collect(),
            _ => (start..end).map(|_| random.below(256) as u8).collect(),
        };
        bytes.splice(start..end, replacement);
    }
    bytes
}

fn decoder(is_avro: bool, text: &str, options: &Options, mode: Mode) -> Option<Box<dyn BoundKernel>> {
    if is_avro {
        let (schema, shape) = (avro::parse(text).ok()?, avro::Shape::parse(options).unwrap());
        return Some(Box::new(avro::Reader::new(avro::Origin::One(Arc::clone(&schema)), schema, mode, shape).ok()?));
    }
    let (schema, choices) = (protobuf::Schema::parse(text, &[]).ok()?, protobuf::Choices::parse(options).unwrap());
    let message = schema.message_at(&[0])?;
    Some(Box::new(protobuf::Reader::new(Arc::new(schema), message, choices, mode, None, String::new()).ok()?))
}

/// Decodes mutations of one corpus input. Returns `None` if the input has no usable Avro or Protobuf schema.
fn round(input: &[u8], random: &mut Random) -> Option<()> {
    let (is_avro, end) =
        ([Some(true), None, Some(false)][usize::from(input[0]) % 3]?, input.iter().position(|byte| *byte == 0xFF)?);
    // Skip the separator and, for Protobuf, the message index.
    let record = input.get(end + if is_avro { 1 } else { 2 }..)?;
    let text = if random.below(4) == 0 { mutate(random, &input[1..end]) } else { input[1..end].to_vec() };

    let flags = [
        "emit.default.values",
        "enums.as.ints",
        "upcast.unsigned.ints",
        "unwrap.primitive.wrapper.types",
        "retain.empty.message.types",
    ];
    let mut options = Options::new(flags.map(|flag| (flag, ["true", "false"][random.below(2)])));
    options.set("recursive.fields.max.depth", "2");
    let decoder = |mode| decoder(is_avro, &String::from_utf8_lossy(&text), &options, mode);
    let (strict, lenient) = (decoder(Mode::FailFast)?, decoder(Mode::Permissive)?);

    for _ in 0..20 {
        let changed = mutate(random, record);
        match strict.run(&[records(&[&changed])], 1) {
            Ok(values) => values.to_data().validate_full().unwrap(),
            Err(error) => assert!(error.class().is_some_and(|class| class.starts_with("MALFORMED_")), "{error}"),
        }
        let values = lenient.run(&[records(&[record, &changed, record])], 3).unwrap();
        values.to_data().validate_full().unwrap();
        assert_eq!(&values.slice(0, 1), &values.slice(2, 1), "{changed:?} changes the next row");
    }
    Some(())
}

#[test]
fn mutated_records_are_read_or_rejected_without_affecting_other_rows() {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../../fuzz/corpus/records")).unwrap();
    let mut corpus: Vec<_> = folder.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    corpus.sort();
    let rounds = std::env::var("FUZZ_ROUNDS").map_or(400, |rounds| rounds.parse().unwrap());
    let run = |seed: usize| std::panic::catch_unwind(|| round(&corpus[seed % corpus.len()], &mut Random(seed as u64)));
    let outcomes: Vec<_> = (0..rounds).map(run).collect();
    let failed: Vec<_> = (0..rounds).filter(|seed| outcomes[*seed].is_err()).collect();
    assert!(failed.is_empty(), "these rounds failed: {failed:?}");
    assert!(outcomes.iter().flatten().flatten().count() > rounds / 3);
}
