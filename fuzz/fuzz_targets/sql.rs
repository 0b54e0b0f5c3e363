//! libFuzzer's entry point for the target `sql`.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| andiron_fuzz::sql::sql(data));

#[cfg(not(fuzzing))]
fn main() {}
