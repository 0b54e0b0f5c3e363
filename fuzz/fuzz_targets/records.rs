//! libFuzzer's entry point for the target `records`.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| andiron_fuzz::records::records(data));

#[cfg(not(fuzzing))]
fn main() {}
