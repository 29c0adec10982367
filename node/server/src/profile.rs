//! The Cargo profile and the commit of this binary.

use std::sync::OnceLock;

/// Whether this is the development build, which is only partly optimized.
pub const IS_DEVELOPMENT: bool = cfg!(debug_assertions);

/// The name of the build in `kontiki version`, logs and metrics.
pub const NAME: &str = if IS_DEVELOPMENT { "development" } else { "release" };

/// Notice printed by commands whose performance users might measure.
pub const DEVELOPMENT_NOTICE: &str =
    "This is the development build. For benchmarks and production, use `make build`.";

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit that the program was built from. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// Returns the abbreviated commit that the program was built from, or `unknown`.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}
