//! An empty package that avoids recompiling dependencies. Cargo chooses dependency features from
//! the packages on its command line, so different commands can compile the same dependency twice.
//! With `-p kontiki-features`, a command uses the same features as `cargo test --workspace`,
//! without building this package's dependencies.
