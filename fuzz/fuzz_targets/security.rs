//! libFuzzer's entry point for the target `security`.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| andiron_fuzz::security::security(data));

#[cfg(not(fuzzing))]
fn main() {}
