//! A seeded fuzzer without coverage feedback. `FUZZ_ROUNDS` sets how often it damages each statement of the sample.

use andiron_plan::sql::{Dialect, Parameters, expression_in, statement_in};
use andiron_plan::types::from_ddl_in;

use crate::random_statements::{SAMPLE, text};

/// What is inserted, beside parts of other statements.
const PIECES: &str = "' \" ` \\ \\u \\U0011 \\1 ( ) [ ] < > . , : ; ? - /* */ -- r' X' 1e 9e999 .5 0 99999999999999999999 ü 😀 ſ \u{0} \u{feff}";

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    /// Up to `most` bytes of the text.
    fn span(&mut self, text: &str, most: usize) -> std::ops::Range<usize> {
        let start = text.floor_char_boundary(self.below(text.len() + 1));
        start..text.floor_char_boundary(start + self.below(most + 1))
    }
}

#[test]
fn damaged_texts_never_panic() {
    let statements: Vec<String> = std::fs::read_to_string(SAMPLE).unwrap().lines().map(text).collect();
    let pieces: Vec<&str> = PIECES.split(' ').collect();
    let rounds = std::env::var("FUZZ_ROUNDS").map_or(2, |rounds| rounds.parse().unwrap());
    let (mut random, mut accepted) = (Random(0), 0);
    for mut text in (0..rounds).flat_map(|_| statements.iter().cloned()) {
        for _ in 0..=random.below(2) {
            let other = &statements[random.below(statements.len())];
            let piece = ["", pieces[random.below(pieces.len())], &other[random.span(other, 30)]][random.below(3)];
            let most = [0, 4, 40][random.below(3)];
            text.replace_range(random.span(&text, most), piece);
        }

        let mut flag = || random.below(4) == 0;
        let dialect = Dialect {
            double_quoted_names: flag(),
            regex_columns: flag(),
            legacy_intervals: flag(),
            join_precedes_comma: flag(),
            stream_is_keyword: flag(),
            ..Dialect::default()
        };
        let part = &text[random.span(&text, 40)];
        let parsed = std::panic::catch_unwind(|| {
            let _ = (expression_in(part, dialect), from_ddl_in(part, dialect));
            statement_in(&text, &Parameters::default(), dialect).is_ok()
        });
        accepted += usize::from(parsed.unwrap_or_else(|_| panic!("{text:?}, or its part {part:?}, with {dialect:?}")));
    }
    assert!(accepted > rounds * statements.len() / 50, "only {accepted} texts get to the end of the parser");
}
