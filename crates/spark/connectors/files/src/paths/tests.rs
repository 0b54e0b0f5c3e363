//! The same paths select the same files in a local folder and in an object store.
#![allow(clippy::disallowed_methods, reason = "tests prepare and inspect files")]

use super::*;
use crate::objects::tests::{bucket, put};

const NAMES: [&str; 9] = [
    "a/1.csv",
    "a/2.json",
    "a/_SUCCESS",
    "a/.3.csv.crc",
    "a/deep/4.csv",
    "b/k=1/name=x%20y/5.csv",
    "b/k=2/name=z/6.csv",
    "b/_temporary/7.csv",
    "c[1]/8.csv",
];

type Case = (&'static [&'static str], &'static [(&'static str, &'static str)], &'static str);

const CASES: [Case; 14] = [
    (&["a"], &[], "1 2"),
    (&["a"], &[("recursiveFileLookup", "true")], "1 2 4"),
    (&["a"], &[("pathGlobFilter", "*.{csv,txt}")], "1"),
    (&["a/*.csv"], &[], "1"),
    (&["a/[12].*"], &[], "1 2"),
    (&["{a,b/k=2}/"], &[], "1 2 6name=z"),
    (&["b"], &[], "5k=1,name=x y 6k=2,name=z"),
    (&["b/*/name=?"], &[], "6"),
    (&["*/deep"], &[], "4"),
    (&["b/k=1"], &[], "5name=x y"),
    (&["b/k=1"], &[("basePath", "ROOT/b")], "5k=1,name=x y"),
    (&["c[1]", "a/1.csv"], &[], "8 1"),
    (&["a"], &[("modifiedBefore", "2001-01-01T00:00:00")], ""),
    (&["a"], &[("modifiedAfter", "2001-01-01T00:00:00")], "1 2"),
];

fn summary(files: &[FoundFile]) -> String {
    let named = files.iter().map(|file| {
        let folders: Vec<String> =
            file.folders.iter().map(|f| format!("{}={}", f.name, f.value.as_deref().unwrap_or("-"))).collect();
        format!("{}{}", file.path().file_stem().unwrap().to_str().unwrap(), folders.join(","))
    });
    named.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn paths_patterns_and_options_select_files() {
    let folder = tempfile::tempdir().unwrap();
    for path in NAMES.map(|name| folder.path().join(name)) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "x").unwrap();
    }

    let (root, conf) = (folder.path().to_str().unwrap(), Conf::default());
    for (paths, options, expected) in CASES {
        let paths: Vec<String> = paths.iter().map(|path| format!("{root}/{path}")).collect();
        let options = Options::new(options.iter().map(|(key, value)| (*key, value.replace("ROOT", root))));
        assert_eq!(summary(&files_of(&paths, &options, &conf, Zone::UTC).await.unwrap()), expected, "{paths:?}");
    }

    let error = async |path: String| files_of(&[path], &Options::default(), &conf, Zone::UTC).await.unwrap_err();
    assert_eq!(error(format!("{root}/none/*")).await.class(), Some("PATH_NOT_FOUND"));
    assert!(error("hdfs://a/b".to_owned()).await.message().contains("hdfs://"));
}

#[tokio::test]
async fn paths_patterns_and_options_select_objects() {
    let (root, conf) = (bucket().join("root"), Conf::default());
    for name in NAMES {
        put(&root.join(name), b"x").await;
    }
    put(&root.join("b/k=3"), b"").await;

    for (paths, options, expected) in CASES {
        let mut selection = Selection::parse(&Options::new(options.iter().copied()), &conf, Zone::UTC).unwrap();
        selection.base = selection.base.map(|_| root.join("b").into());
        let mut files = Vec::new();
        for path in paths {
            files.extend(matching_files(&root.join(path).into(), &selection, &conf).await.unwrap().unwrap());
        }
        files.retain(|file| selection.accepts(file));
        assert_eq!(summary(&files), expected, "{paths:?}");
    }

    for path in ["none", "a/1", "none/*", "*/none"] {
        assert_eq!(
            matching_files(&root.join(path).into(), &Selection::default(), &conf).await.unwrap(),
            None,
            "{path}"
        );
    }
}

#[tokio::test]
async fn only_the_objects_in_the_log_of_a_sink_are_read() {
    let (root, selection, conf) = (bucket().join("out"), Selection::default(), Conf::default());
    let entry = |path: &str| {
        let rest = r#""size":1,"isDir":false,"modificationTime":5,"blockReplication":1,"blockSize":1,"action":"add""#;
        format!("v1\n{{\"path\":\"{path}\",{rest}}}")
    };
    put(&root.join("k=a%2Fb/1.csv"), b"x").await;
    put(&root.join("k=c/2.csv"), b"x").await;
    put(&root.join("_spark_metadata/0"), entry("s3a://bucket/out/k=a%252Fb/1.csv").as_bytes()).await;
    assert_eq!(summary(&matching_files(&root.clone().into(), &selection, &conf).await.unwrap().unwrap()), "1k=a/b");

    put(&root.join("_spark_metadata/1"), entry("file:///out/3.csv").as_bytes()).await;
    assert!(
        matching_files(&root.clone().into(), &selection, &conf)
            .await
            .unwrap_err()
            .message()
            .contains("names the local file")
    );
}
