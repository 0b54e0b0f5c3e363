//! The validation of positions after a leader change.

use super::*;

#[test]
fn a_position_is_validated_against_the_end_of_its_epoch() {
    let position = Position { offset: 10, offset_epoch: Some(3) };
    let end = |epoch, offset| EpochEnd { epoch, offset };
    for (end, reset, valid) in [
        (end(3, 10), OffsetReset::None, Validation::Valid),
        (end(3, 12), OffsetReset::None, Validation::Valid),
        (end(2, 7), OffsetReset::Latest, Validation::Diverged(Position { offset: 7, offset_epoch: Some(2) })),
        (end(2, 7), OffsetReset::None, Validation::Truncated(Some(7))),
        (end(-1, -1), OffsetReset::Earliest, Validation::Reset),
        (end(-1, -1), OffsetReset::None, Validation::Truncated(None)),
    ] {
        assert_eq!(validate_position(position, end, reset), valid, "{end:?} under {reset:?}");
    }
}
