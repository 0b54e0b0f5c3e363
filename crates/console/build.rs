//! Lists the files of `static/`, the page's bundle, for `assets.rs` to embed.

use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=static");
    let entries = fs::read_dir("static")?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = entries.collect::<std::io::Result<Vec<_>>>()?;
    names.sort();

    let mut files = String::new();
    for name in names.iter().filter(|name| !name.starts_with('.')) {
        writeln!(files, r#"({name:?}, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/static/", {name:?}))),"#)?;
    }
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("assets.rs"), format!("&[{files}]"))?)
}
