//! Random reads, read-aheads and responses against what the cache promises.

use super::*;

const BYTES_MAX: u64 = 40 * TIER_ENTRY_BYTES_MIN;

fn part(number: u64) -> Wanted {
    Wanted { key: number.to_string(), range: Some((0, (1 + number % 5) * TIER_ENTRY_BYTES_MIN)), checksum: None }
}

fn content(wanted: &Wanted) -> Bytes {
    vec![wanted.key.parse().unwrap(); wanted.range.unwrap().1 as usize].into()
}

#[test]
fn the_cache_stays_within_its_size_and_keeps_what_it_has_requested() {
    for seed in 1..=50_u64 {
        let mut state = seed;
        let mut below = |bound: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % bound
        };
        // The parts in flight, and whether a read waits for each.
        let (mut cache, mut requested, mut now) = (Cache::new(BYTES_MAX), BTreeMap::<Wanted, bool>::new(), 0);
        for _ in 0..500 {
            let (wanted, is_read) = (part(below(40)), below(2) == 0);
            match below(10) {
                0 => now += below(TIER_IDLE_MS as u64) as i64,
                1 => cache.evict_idle(now),
                2..=5 if let Some((wanted, is_awaited)) = requested.pop_first() => {
                    let result = if below(8) == 0 { Err(ReadError::Missing(0)) } else { Ok(content(&wanted)) };
                    assert_eq!(cache.fill(wanted, result, now), is_awaited, "seed {seed}");
                }
                _ => match cache.look_up(&wanted, is_read, now) {
                    Some(Err(ReadError::Loading)) => *requested.get_mut(&wanted).unwrap() |= is_read,
                    Some(found) => assert!(found.is_err() || found == Ok(content(&wanted)), "seed {seed}"),
                    None if cache.reserve(std::slice::from_ref(&wanted), is_read, now) => {
                        assert!(
                            is_read || (cache.bytes <= BYTES_MAX && cache.unread_bytes <= BYTES_MAX / 2),
                            "seed {seed}"
                        );
                        assert_eq!(requested.insert(wanted, is_read), None, "seed {seed}: requested twice");
                    }
                    None => {}
                },
            }
            assert_eq!(cache.bytes, cache.entries.values().map(|entry| entry.bytes).sum::<u64>(), "seed {seed}");
            assert!(cache.bytes < BYTES_MAX + 5 * TIER_ENTRY_BYTES_MIN, "seed {seed}");
        }

        for wanted in requested.into_keys() {
            cache.fill(wanted.clone(), Ok(content(&wanted)), now);
        }
        cache.evict_idle(now + TIER_IDLE_MS.max(TIER_UNREAD_MS) + 1);
        assert_eq!((cache.bytes, cache.unread_bytes, cache.by_use.len()), (0, 0, 0), "seed {seed}");
    }
}
