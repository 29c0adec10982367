//! Compiles the encrypting environment, for which RocksDB has no C API.

use std::path::PathBuf;

const SOURCE: &str = "src/encryption/environment.cc";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let sys = std::env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").map(PathBuf::from);
    let headers = sys.expect("librocksdb-sys names its directory").join("rocksdb/include");
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        // The definitions that affect RocksDB's public headers, as in `scripts/rocksdb`.
        .define("NDEBUG", "1")
        .flag("-include")
        .flag("cstdint")
        .flag("-isystem")
        .flag(headers)
        .file(SOURCE)
        .compile("kontiki_environment");
}
