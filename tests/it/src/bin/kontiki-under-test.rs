//! A second build of the `kontiki` program, for the integration tests. Cargo builds only this
//! package's binaries before its tests, so the real `kontiki` executable could be missing or
//! outdated.
//!
//! Unlike the real program, it injects a panic into `apply` if [`PANIC_ON`] is set.

use std::process::ExitCode;

use kontiki_it::process::PANIC_ON;

fn main() -> ExitCode {
    if let Ok(marker) = std::env::var(PANIC_ON) {
        kontiki_state::fault::panic_on(marker);
    }
    kontiki_state::accounting::make_fatal();
    kontiki_cli::main()
}
