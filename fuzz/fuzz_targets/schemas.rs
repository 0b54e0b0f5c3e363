//! libFuzzer's entry point for the target `schemas`.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| andiron_fuzz::schemas::schemas(data));

#[cfg(not(fuzzing))]
fn main() {}
