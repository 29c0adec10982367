//! `kontiki`: the library beside it is all of it, so that it can be compiled before RocksDB, which
//! only a program is linked with, is there.

use std::process::ExitCode;

fn main() -> ExitCode {
    kontiki_cli::main()
}
