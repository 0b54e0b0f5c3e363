//! Checkpoints with state that the first release wrote. Every later one must continue them, so an accumulator may not
//! change its state, here or in DataFusion. `UPDATE=1` writes the checkpoints that are missing; never replace one.

use super::*;

const FUNCTIONS: &str = "SELECT k, struct(count(v), sum(v), sum(v / 2), sum(cast(v AS decimal(9, 2))), avg(v),
        avg(cast(v AS decimal(9, 2))), min(v), max(k), max(struct(v, id)), max_by(id, id), first(v), last(v, true),
        bool_and(v > 0), bool_or(v > 3), bit_and(v), bit_or(v), bit_xor(v), stddev(v), kurtosis(v), corr(v, id),
        approx_count_distinct(id), collect_list(v), sort_array(collect_set(v)), median(v), percentile_approx(v, 0.5))
    FROM l GROUP BY k";

const SKETCHES: &str =
    "SELECT k, window, percentile_approx(id, array(0.2, 0.8), 3), count(*), percentile_approx(id, 0.5),
        histogram_numeric(v, 2), percentile_approx(t, 0.5) FILTER (WHERE v > 9)
    FROM l GROUP BY k, window(t, '1 minute')";
const SESSION_SKETCHES: &str = "SELECT k, percentile_approx(v, 0.5) FROM l GROUP BY k, session_window(t, '3 seconds')";

/// In `functions` and those named `lists`, the approximate functions have lists of all values, which are converted.
const CHECKPOINTS: [(&str, Shape); 10] = [
    ("lists", shape("append", SKETCHES)),
    ("session-lists", shape("append", SESSION_SKETCHES)),
    ("sketches", shape("append", SKETCHES)),
    ("functions", shape("update", FUNCTIONS)),
    (
        "global",
        shape("complete", "SELECT count(*), sum(v), avg(v), min(k), first(id), approx_count_distinct(id) FROM l"),
    ),
    ("rollup", shape("complete", "SELECT k, v, count(*) FROM l GROUP BY ROLLUP (k, v)")),
    ("chain", shape("append", CHAIN)),
    ("sessions", shape("append", SESSIONS)),
    ("join", shape("append", OUTER_JOIN)),
    ("limit", shape("append", "SELECT id FROM unique_within LIMIT 12")),
];

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).expect("the checkpoint is stored") {
        let entry = entry.unwrap();
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &to.join(entry.file_name()));
        } else {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

#[tokio::test]
async fn stored_checkpoints_continue_like_new_ones() {
    let all: Vec<String> = (0..20)
        .map(|n| event(n % 17, Some(["a", "b"][n % 2]), n + n % 3, Some(n * 7 % 6).filter(|v| *v < 5)))
        .collect();

    for (name, shape) in CHECKPOINTS {
        let world = World::with_topics();
        let append = |events: &[String]| TOPICS.iter().for_each(|topic| world.kafka.append(topic, 0, events.to_vec()));
        let (new, old) = (Stream::new(&world, "new"), Stream::new(&world, "old"));
        append(&all[..10]);
        new.run(shape, 100).await.expect(name);

        let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/checkpoints").join(name);
        if std::env::var_os("UPDATE").is_some() && !stored.exists() {
            copy_folder(new.checkpoint.as_ref(), &stored);
        }
        copy_folder(&stored, old.checkpoint.as_ref());
        new.batches.lock().clear();

        let run_both = async || {
            new.run(shape, 100).await.expect(name);
            old.run(shape, 100).await.expect(name);
        };
        append(&all[10..]);
        run_both().await;
        world.append_last_events();
        run_both().await;
        assert!(new.batches().values().any(|rows| !rows.is_empty()), "{name}");
        assert_eq!(old.batches(), new.batches(), "{name}");
    }
}
