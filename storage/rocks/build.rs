//! Compiles the encrypting environment, for which RocksDB has no C API.

use std::path::PathBuf;

const SOURCE: &str = "src/encryption/environment.cc";
// Reruns this script when the source changes. `rerun-if-changed` compares modification times, and
// would rebuild all dependents in every new clone.
const _: &str = include_str!("src/encryption/environment.cc");

fn main() {
    // Without any such line, cargo watches the modification times of the whole package.
    println!("cargo::rerun-if-env-changed=CXX");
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
