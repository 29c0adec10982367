//! `kontiki-sim`: runs the cluster simulation from the command line. `kontiki sim` forwards its
//! arguments to this program. It is a separate executable because it overrides the process's clock
//! and random number functions, which must never be linked into a server.

use std::process::ExitCode;

fn main() -> ExitCode {
    kontiki_simulation::runner::cli::main()
}
