//! Compiles the encrypting environment, for which RocksDB has no C API.

use std::path::{Path, PathBuf};

const SOURCE: &str = "src/encryption/environment.cc";
// Reruns this script when the source changes. `rerun-if-changed` compares modification times, and
// would rebuild all dependents in every new clone.
const _: &str = include_str!("src/encryption/environment.cc");

fn main() {
    // Without any such line, cargo watches the modification times of the whole package.
    println!("cargo::rerun-if-env-changed=CXX");
    let sys = std::env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").map(PathBuf::from);
    let sys = sys.expect("librocksdb-sys names its directory");
    check_precompiled_library(&sys);
    let headers = sys.join("rocksdb/include");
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

/// `make setup` selects one library of `scripts/rocksdb` for all profiles and all later commits, so
/// it may not suit this build. `sys` is the directory of librocksdb-sys.
fn check_precompiled_library(sys: &Path) {
    let library = PathBuf::from(std::env::var_os("ROCKSDB_LIB_DIR").unwrap_or_default());
    // The names are `rocksdb-VERSION-REVISION-dev-MACHINE` and `librocksdb-sys-VERSION`.
    let Some(built) = name_after(&library, "rocksdb-").filter(|it| it.contains("-dev-")) else {
        return;
    };
    if name_after(sys, "librocksdb-sys-").is_some_and(|version| !built.starts_with(version)) {
        println!("cargo::error={} is another version: run `make setup` again", library.display());
    }
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        println!(
            "cargo::warning=RocksDB is only partly optimized: for full speed, use `make build`"
        );
    }
}

/// Returns the rest of the directory's name, if it starts with `prefix`.
fn name_after<'a>(directory: &'a Path, prefix: &str) -> Option<&'a str> {
    directory.file_name()?.to_str()?.strip_prefix(prefix)
}
