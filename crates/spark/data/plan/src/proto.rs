//! Spark Connect's messages, which `build.rs` generates from the definitions in `proto/`.
#![allow(clippy::all)]

include!(concat!(env!("OUT_DIR"), "/spark.connect.rs"));
