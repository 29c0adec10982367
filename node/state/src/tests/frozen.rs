//! Bytes that later releases must read, as text that a person can compare.

use std::fmt::Write as _;

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a string takes everything");
        text
    })
}

/// A line that changes breaks what is stored: add lines, don't edit them.
pub(crate) fn compare(name: &str, got: &str, frozen: &str) {
    let frozen: String = frozen.lines().map(|line| format!("{line}\n")).collect();
    assert!(got == frozen, "{name}: the bytes are\n\n{got}");
}
