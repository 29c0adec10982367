//! The same program as `kontiki`. Cargo builds only a package's own binaries for its tests, so
//! without this one they could run a missing or stale executable.

use std::process::ExitCode;

fn main() -> ExitCode {
    kontiki_cli::main()
}
