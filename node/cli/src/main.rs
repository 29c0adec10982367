//! The `kontiki` binary. All code is in the library, which can compile in parallel with RocksDB;
//! only the binary has to wait for RocksDB to link.

use std::process::ExitCode;

/// Only this file contains the commit, so that a new commit recompiles no library. A build without
/// the Git repository can set `KONTIKI_COMMIT`.
const COMMIT: &str = match option_env!("KONTIKI_COMMIT") {
    Some(commit) if !commit.is_empty() => commit,
    _ => git_version::git_version!(
        args = ["--always", "--abbrev=12", "--exclude=*"],
        fallback = "unknown"
    ),
};

fn main() -> ExitCode {
    kontiki_server::profile::set_commit(COMMIT);
    kontiki_cli::main()
}
