//! Spark Connect's messages, as `build.rs` makes them of the definitions under `proto/`.
#![allow(clippy::all)]

include!(concat!(env!("OUT_DIR"), "/spark.connect.rs"));
