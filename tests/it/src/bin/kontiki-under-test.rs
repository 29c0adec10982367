//! A second build of the `kontiki` program, for the integration tests. Cargo builds only this
//! package's binaries before its tests, so the real `kontiki` executable could be missing or
//! outdated.

use std::process::ExitCode;

fn main() -> ExitCode {
    kontiki_cli::main()
}
