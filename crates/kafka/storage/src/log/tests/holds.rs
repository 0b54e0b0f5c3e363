//! Retention that waits for a job, against a list of segments.

use proptest::test_runner::{RngAlgorithm, TestRng};

use super::*;

const RETENTION_MS: i64 = 100;

#[derive(Clone, Copy, Debug, Default)]
struct ModelSegment {
    end: i64,
    bytes: u64,
    newest_ms: i64,
}

/// The last segment is the active one.
struct Model {
    segments: Vec<ModelSegment>,
    start: i64,
}

impl Model {
    fn roll(&mut self) {
        let active = self.segments[self.segments.len() - 1];
        self.segments.extend((active.bytes > 0).then_some(ModelSegment { end: active.end, ..Default::default() }));
    }

    /// Deletes expired segments, oldest first, while one is read or they exceed the limit.
    fn check(&mut self, config: &LogConfig, unread: i64, now: i64) -> Held {
        let bytes = |segments: &[ModelSegment]| segments.iter().map(|segment| segment.bytes).sum::<u64>();
        let is_expired = |at: &usize| {
            let (segment, newer) = (self.segments[*at], &self.segments[at + 1..]);
            let by_size = u64::try_from(config.retention_bytes).is_ok_and(|kept| bytes(newer) >= kept);
            let by_start = !newer.is_empty() && segment.end <= self.start;
            segment.bytes > 0 && (by_size || by_start || now - segment.newest_ms > RETENTION_MS)
        };
        let mut expired = (0..self.segments.len()).take_while(is_expired).count();
        if expired == self.segments.len() {
            self.roll();
        }

        let (limit, mut exceeded_to) = (config.retention_jobs_bytes, None);
        while expired > 0 {
            let end = self.segments[0].end;
            let is_unread = limit > 0 && end > unread && end > self.start;
            if is_unread && bytes(&self.segments[..expired]) <= limit {
                break;
            }
            exceeded_to = is_unread.then_some(end).or(exceeded_to);
            self.segments.remove(0);
            (self.start, expired) = (self.start.max(end), expired - 1);
        }
        Held { bytes: bytes(&self.segments[..expired]), exceeded_to }
    }
}

#[test]
fn retention_holds_the_newest_unread_segments_up_to_the_limit() {
    let (mut holds, mut overruns) = (0, 0);
    for seed in 0..40 {
        let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
        let mut below = |bound: i64| (random.next_u64() % bound.unsigned_abs()) as i64;
        let retention_bytes = [-1, 0, 900][below(3) as usize];
        let mut config = LogConfig { retention_ms: RETENTION_MS, retention_bytes, segment_bytes: 1 << 20, ..small() };
        let place = Fixture::new();
        let (mut log, _) = place.open(config.clone(), true, 0);
        let (mut model, mut now) = (Model { segments: vec![ModelSegment::default()], start: 0 }, NOW);

        for step in 0..60 {
            now += below(40);
            let mut builder = BatchBuilder::new(BatchOptions::default());
            (0..=below(3)).for_each(|_| builder.append(now, None, Some(&[7; 50])));
            let records = builder.build().unwrap();
            log.append_as_leader(&records, 3, AppendOrigin::Client, now).unwrap();
            let (end, active) = (log.log_end_offset(), model.segments.last_mut().unwrap());
            *active = ModelSegment { end, bytes: active.bytes + records.len() as u64, newest_ms: now };
            match below(12) {
                0..5 => {
                    log.roll(now).unwrap();
                    model.roll();
                }
                5 => model.start = log.delete_records(below(end)).unwrap(),
                6 | 7 => config.retention_jobs_bytes = [0, 300, 1_500, 1 << 40][below(4) as usize],
                8 => now += 2 * RETENTION_MS,
                _ => {}
            }

            log.set_config(config.clone());
            let unread =
                if below(2) == 0 { 0 } else { [model.start + below(4), below(end), i64::MAX][below(3) as usize] };
            let (_, held) = log.delete_unheld_segments(end, unread, now).unwrap();
            assert_eq!(held, model.check(&config, unread, now), "seed {seed}, step {step}");
            let sizes: Vec<u64> = log.segments.iter().map(|segment| segment.size.into()).collect();
            assert_eq!(sizes, model.segments.iter().map(|it| it.bytes).collect::<Vec<_>>(), "seed {seed}, step {step}");
            assert_eq!(log.log_start_offset(), model.start, "seed {seed}, step {step}");
            holds += usize::from(held.bytes > 0);
            overruns += usize::from(held.exceeded_to.is_some());
        }
    }
    assert!(holds > 100 && overruns > 20, "{holds} holds and {overruns} overruns");
}

#[test]
fn ten_full_segments_fit_into_the_limit() {
    let roll_bytes = |retention_jobs_bytes| LogConfig { retention_jobs_bytes, ..LogConfig::default() }.roll_bytes();
    assert_eq!([0, 1, 100 << 20, 20 << 30, u64::MAX].map(roll_bytes), [1 << 30, 1 << 20, 10 << 20, 1 << 30, 1 << 30]);
}
