//! Changes of a stateful query between two runs.

use super::*;

/// Runs `original`, then each of `changes`, then `original` again, whose result must be that of the batch query. Each
/// change must be refused with a message that has the given words.
async fn assert_refused(original: Shape, changes: &[(Shape, &str)]) {
    let world = World::with_topics();
    let stream = Stream::new(&world, "checkpoint");
    let all = events(&mut Random(1), 16, DELAY_SECONDS - 1);
    let append = |events: &[String]| TOPICS.iter().for_each(|topic| world.kafka.append(topic, 0, events.to_vec()));

    append(&all[..8]);
    stream.run(original, 100).await.unwrap();
    append(&all[8..]);

    let written = stream.batches();
    for &(changed, words) in changes {
        let message = stream.run(changed, 100).await.expect_err(changed.sql).to_string();
        assert!(message.contains(words), "{}: {message}", changed.sql);
        assert_eq!(stream.batches(), written, "{}", changed.sql);
    }

    let expected = world.batch_result(original).await;
    if original.mode == "append" {
        world.append_last_events();
    }
    stream.run(original, 100).await.unwrap();
    assert_eq!(stream.result(original), expected, "{}", original.sql);
}

#[tokio::test]
async fn other_keys_or_functions_are_refused() {
    let update = |sql| shape("update", sql);
    let changes = [
        (update("SELECT k, min(v) FROM l GROUP BY k"), "from `max` to `min`"),
        (update("SELECT k, max(t) FROM l GROUP BY k"), "STATE"),
        (update("SELECT k, max(v), count(*) FROM l GROUP BY k"), "STATE"),
        (update("SELECT id, max(v) FROM l GROUP BY id"), "STATE"),
        (update("SELECT k, id, max(v) FROM l GROUP BY k, id"), "STATE"),
    ];
    assert_refused(update("SELECT k, max(v) FROM l GROUP BY k"), &changes).await;
}

#[tokio::test]
async fn other_operators_are_refused() {
    let append = |sql| shape("append", sql);
    let changes = [
        (append("SELECT k, window, count(*) FROM l GROUP BY k, window(t, '3 seconds')"), "STATE"),
        (append("SELECT k, count(*) FROM unique GROUP BY k, session_window(t, '3 seconds')"), "STATE"),
        (append("SELECT k, max(bigint(v)) FROM l GROUP BY k, session_window(t, '3 seconds')"), "STATE"),
        (append("SELECT * FROM l"), "STATE"),
    ];
    let sessions = append("SELECT k, session_window, count(*) FROM l GROUP BY k, session_window(t, '3 seconds')");
    assert_refused(sessions, &changes).await;

    assert_refused(append("SELECT * FROM unique"), &[(append("SELECT * FROM unique_within"), "STATE")]).await;
    assert_refused(append("SELECT * FROM l"), &[(append("SELECT * FROM unique"), "STATE")]).await;
}

#[tokio::test]
async fn another_join_is_refused() {
    let append = |sql| shape("append", sql);
    let changes = [
        (append("SELECT l.k, l.id, r.id FROM l JOIN r ON l.v = r.v AND l.t = r.t"), "STATE"),
        (append("SELECT l.k, l.id, r.id FROM l FULL JOIN r ON l.k = r.k AND l.t = r.t"), "STATE"),
        (append("SELECT * FROM unique"), "sources"),
    ];
    assert_refused(append("SELECT l.k, l.id, r.id FROM l JOIN r ON l.k = r.k AND l.t = r.t"), &changes).await;
}

#[tokio::test]
async fn other_names_and_partitions_are_accepted() {
    let world = World::with_topics();
    let stream = Stream::new(&world, "checkpoint");
    let runs = [
        ("1", "SELECT k, sum(v) FROM l GROUP BY k"),
        ("7", "SELECT name, sum(n) AS total FROM (SELECT id + 1, v AS n, k AS name FROM l) GROUP BY name"),
    ];

    let mut random = Random(2);
    for (partitions, sql) in runs {
        world.session().conf().insert("spark.sql.shuffle.partitions", partitions);
        world.kafka.append("l", 0, events(&mut random, 8, 0));
        let shape = shape("complete", sql);
        stream.run(shape, 100).await.unwrap();
        assert_eq!(stream.result(shape), world.batch_result(shape).await, "{sql}");
    }
}
