//! Generates Spark Connect's messages from the definitions in `proto/`. The compiler is the library protox, so a build
//! does not need `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    const FILES: [&str; 10] =
        ["base", "catalog", "commands", "common", "expressions", "ml", "ml_common", "pipelines", "relations", "types"];
    println!("cargo:rerun-if-changed=proto");
    let files = FILES.map(|name| format!("spark/connect/{name}.proto"));
    let definitions = protox::compile(files, ["proto"])?;
    prost_build::Config::new().bytes(["."]).compile_fds(definitions)?;
    Ok(())
}
