//! RENAME TO: a table is whole under exactly one name, whichever operation fails and whenever the power is lost.

use std::collections::BTreeSet;

use andiron_values::seeded::Random;

use super::{Bucket, Program};
use crate::power_loss::{Disk, Fault, Image, restore};

const RENAME: &str = "ALTER TABLE s.old RENAME TO s.new";

/// Each kind of table changes its entry files in another way.
const TABLES: [&str; 5] = [
    "CREATE TABLE s.old USING parquet AS SELECT 1",
    "CREATE TABLE s.old USING delta AS SELECT 1",
    "CREATE TABLE s.old USING parquet LOCATION '@/external' AS SELECT 1",
    "CREATE TABLE s.old USING delta AS SELECT 1; ALTER DATABASE s SET LOCATION '@/other'",
    "ALTER DATABASE s SET LOCATION '@/other'; CREATE TABLE s.old USING delta AS SELECT 1;
     ALTER DATABASE s SET LOCATION '@/warehouse/s.db'",
];

/// The only table of the database, which must have its row.
async fn only_table(program: &Program, context: &str) -> String {
    let tables = andiron_catalog::tables::names(&program.session, "s").await.unwrap();
    let [table] = &tables[..] else { panic!("{context}: {tables:?}") };
    assert_eq!(program.all(&format!("SELECT * FROM s.{table}")).await, ["1"], "{context}");
    table.clone()
}

/// The model decides for each name of a renamed file separately, but a file system keeps exactly one of them.
fn has_atomic_renames(image: &Image, before: &Image) -> bool {
    let count = |image: &Image, content: &Option<Vec<u8>>| image.values().filter(|own| *own == content).count();
    let is_moved =
        |path: &std::path::Path| path.extension().is_some_and(|it| it == "parquet") || path.ends_with("s.old.json");
    let is_external = before.keys().any(|path| path.starts_with("external"));
    let mut moved = before.iter().filter(|(path, _)| is_moved(path) && (is_external || !path.ends_with("s.old.json")));
    moved.all(|(_, content)| count(image, content) == 1)
}

#[tokio::test]
async fn a_rename_survives_a_power_loss_at_any_step() {
    for create in TABLES {
        let program = Program::new();
        let disk = Disk::record(program.folder.path());
        program.all(&format!("CREATE DATABASE s; {create}")).await;
        let before = disk.take_points().pop().unwrap().image(&mut |_| true);
        // Writes of plain files do not sync.
        let paths = before.keys().map(|path| program.folder.path().join(path));
        andiron_store::durable::sync_all(paths.collect()).await.unwrap();
        disk.take_points();

        program.all(RENAME).await;
        let (points, mut random) = (disk.take_points(), Random(1));
        drop(disk);
        let mut names = BTreeSet::new();
        for point in &points {
            let images = BTreeSet::from_iter((0..32).map(|_| point.image(&mut |_| random.one_in(2))));
            for image in images.iter().filter(|image| has_atomic_renames(image, &before)) {
                restore(program.folder.path(), image);
                names.insert((point.operation == "the end", only_table(&program, &point.operation).await));
            }
        }
        let expected =
            [(false, "new"), (false, "old"), (true, "new")].map(|(is_done, name)| (is_done, name.to_owned()));
        assert_eq!(names, BTreeSet::from(expected), "{create}");
    }
}

#[tokio::test]
async fn a_rename_survives_a_failure_of_any_step() {
    for (create, fault) in TABLES.into_iter().flat_map(|create| [(create, Fault::Kill), (create, Fault::Error)]) {
        let program = Program::new();
        program.all(&format!("CREATE DATABASE s; {create}")).await;
        let disk = Disk::record(program.folder.path());
        let before = disk.take_points().pop().unwrap().image(&mut |_| true);
        for step in 0.. {
            restore(program.folder.path(), &before);
            disk.set_fault(Some((fault, step)));
            let result = program.sql(RENAME).await;
            disk.set_fault(None);
            let name = only_table(&program, &format!("{create}: {fault:?} at {step}")).await;
            if result.is_ok() {
                assert!(step > 0 && name == "new");
                break;
            }
        }
    }
}

#[tokio::test]
async fn tables_that_swap_their_names_keep_their_rows() {
    for format in ["parquet", "delta"] {
        let program = Program::new();
        for (table, value) in [("a", 1), ("b", 2)] {
            program
                .all(&format!("CREATE TABLE {table} (n INT) USING {format}; INSERT INTO {table} VALUES ({value})"))
                .await;
        }
        program.all("CREATE VIEW v AS SELECT * FROM a; CACHE TABLE a; CACHE TABLE v; SELECT * FROM b").await;
        program.all("ALTER TABLE a RENAME TO c; ALTER TABLE b RENAME TO a; ALTER TABLE c RENAME TO b").await;
        program.all("INSERT INTO a VALUES (20); INSERT INTO b VALUES (10)").await;

        assert_eq!(program.all("SELECT * FROM v").await, ["2", "20"]);
        assert_eq!(program.all("SELECT * FROM b").await, ["1", "10"]);
        let cached = |table: &str| andiron_catalog::cache::Source::Table(("default".to_owned(), table.to_owned()));
        assert_eq!(
            ["a", "b"].map(|table| program.session.catalog().cache.of_table(&cached(table)).is_some()),
            [false, true]
        );
    }
}

#[tokio::test]
async fn a_rename_that_would_replace_files_or_copy_objects_is_refused() {
    let program = Program::new();
    program.all("CREATE TABLE a AS SELECT 1; CREATE TABLE e USING json LOCATION '@/warehouse/b' AS SELECT 2").await;
    assert_eq!(program.error_class("ALTER TABLE a RENAME TO b").await, "LOCATION_ALREADY_EXISTS");

    Bucket::new(program.session.conf(), "s3a://memory/");
    program.all("CREATE TABLE r LOCATION 's3a://memory/r' AS SELECT 3; ALTER TABLE r RENAME TO q").await;
    assert_eq!(program.all("SELECT * FROM a, e, q").await, ["1 2 3"]);

    program.session.conf().insert("spark.sql.warehouse.dir", "s3a://memory/warehouse");
    program.all("CREATE TABLE m AS SELECT 4").await;
    assert_eq!(program.error_class("ALTER TABLE m RENAME TO n").await, "UNSUPPORTED_FEATURE.ANDIRON");
    assert_eq!(program.all("SELECT * FROM m").await, ["4"]);
}
