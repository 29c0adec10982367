//! The `kontiki` binary. All code is in the library, which can compile in parallel with RocksDB;
//! only the binary has to wait for RocksDB to link.

use std::process::ExitCode;

fn main() -> ExitCode {
    kontiki_cli::main()
}
