//! The messages of our own gRPC service and of the engine process, from the definitions under `proto/`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let definitions = protox::compile(["andiron/queries_v1.proto", "andiron/engine.proto"], ["proto"])?;
    Ok(prost_build::Config::new().btree_map(["."]).compile_fds(definitions)?)
}
