//! `kontiki sim`: runs the separate simulation program. The simulation replaces its process's clock
//! and random number source, so it must never be linked into this binary.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, anyhow};
use clap::Args;

use crate::exit::{Exit, Failure};

/// File name of the simulation program.
const PROGRAM: &str = "kontiki-sim";

/// Arguments of `kontiki sim`.
#[derive(Debug, Args)]
pub struct SimArgs {
    /// Arguments passed unchanged to kontiki-sim; see `kontiki sim --help`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENTS")]
    arguments: Vec<OsString>,
}

/// Replaces this process with the simulation program, which determines the exit status.
pub fn run(args: &SimArgs) -> Result<(), Failure> {
    let program = find().ok_or_else(|| {
        let error = anyhow!(
            "{PROGRAM} not found next to this executable or in PATH; the releases for Linux \
             include it, and `make sim` builds it"
        );
        Failure::new(Exit::Failed, error)
    })?;
    let mut command = Command::new(&program);
    replace_process(command.args(&args.arguments))
        .with_context(|| format!("failed to start {}", program.display()))?;
    Ok(())
}

/// Looks for the program next to this executable, then in `PATH`.
fn find() -> Option<PathBuf> {
    let name = format!("{PROGRAM}{}", std::env::consts::EXE_SUFFIX);
    let this = std::env::current_exe().ok();
    let exe_dir = this.as_deref().and_then(Path::parent).map(Path::to_path_buf);
    let path = std::env::var_os("PATH").unwrap_or_default();
    find_in(exe_dir.into_iter().chain(std::env::split_paths(&path)), &name)
}

fn find_in(mut dirs: impl Iterator<Item = PathBuf>, name: &str) -> Option<PathBuf> {
    dirs.find_map(|dir| Some(dir.join(name)).filter(|path| path.is_file()))
}

#[cfg(unix)]
fn replace_process(command: &mut Command) -> std::io::Result<()> {
    use std::os::unix::process::CommandExt as _;
    // `exec` returns only on failure.
    Err(command.exec())
}

#[cfg(not(unix))]
fn replace_process(command: &mut Command) -> std::io::Result<()> {
    let status = command.status()?;
    std::process::exit(status.code().unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command as Chosen};

    #[test]
    fn arguments_are_passed_through_unchanged() {
        for words in [
            &["run", "--seeds", "9", "--output=json", "--help"][..],
            &["--help"],
            &["-h"],
            &["--version"],
            &["help", "run"],
            &["replay", "--seed", "1", "--", "x"],
            &[],
        ] {
            let all = ["kontiki", "sim"].into_iter().chain(words.iter().copied());
            let cli = Cli::try_parse_from(all).expect("all arguments are accepted");
            let Chosen::Sim(args) = cli.command else { panic!("{cli:?}") };
            assert_eq!(args.arguments, words);
        }
    }

    #[test]
    fn directories_are_searched_in_order() {
        let dir = tempfile::tempdir().expect("a temporary directory can be created");
        let dirs = ["one", "two", "three"].map(|name| dir.path().join(name));
        for dir in &dirs[1..] {
            std::fs::create_dir(dir).expect("the directory is writable");
            std::fs::write(dir.join(PROGRAM), "").expect("the directory is writable");
        }
        let found = find_in(dirs.iter().cloned(), PROGRAM);
        assert_eq!(found, Some(dirs[1].join(PROGRAM)));
        assert_eq!(find_in(dirs.into_iter().take(1), PROGRAM), None);
    }
}
