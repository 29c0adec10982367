//! The Cargo profile that this binary was compiled with.

/// Whether this is the development build, which is only partly optimized.
pub const IS_DEVELOPMENT: bool = cfg!(debug_assertions);

/// The name of the build in `kontiki version`, logs and metrics.
pub const NAME: &str = if IS_DEVELOPMENT { "development" } else { "release" };

/// Notice printed by commands whose performance users might measure.
pub const DEVELOPMENT_NOTICE: &str =
    "This is the development build. For benchmarks and production, use `make build`.";
