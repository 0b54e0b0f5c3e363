//! libFuzzer's entry point for the target `stored`.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| andiron_fuzz::stored::stored(data));

#[cfg(not(fuzzing))]
fn main() {}
