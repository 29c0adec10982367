//! This package has no code. Cargo resolves features for the packages on its command line, so two
//! commands with different packages compile shared dependencies twice. Adding `-p kontiki-features`
//! to a command enables the features of `cargo test --workspace` without building this package's
//! dependencies.
