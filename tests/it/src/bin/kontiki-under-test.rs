//! A second build of the `kontiki` program, for the integration tests. Cargo builds only this
//! package's binaries before its tests, so the real `kontiki` executable could be missing or
//! outdated.
//!
//! Unlike the real program, it injects a panic into `apply` if [`PANIC_ON`] is set, and has the
//! deliberate bug that `KONTIKI_TEST_MUTANT` names.

use std::process::ExitCode;

use kontiki_it::process::PANIC_ON;
use kontiki_state::model_mutant::ModelMutant;

fn main() -> ExitCode {
    if let Ok(marker) = std::env::var(PANIC_ON) {
        kontiki_state::fault::panic_on(marker);
    }
    let name = std::env::var("KONTIKI_TEST_MUTANT").unwrap_or_default();
    if let Some(mutant) = ModelMutant::from_name(&name) {
        ModelMutant::enable(mutant);
    }
    kontiki_state::accounting::make_fatal();
    kontiki_cli::main()
}
