//! The system calls that only Linux has, and their portable versions for macOS.
//!
//! Both modules have the same functions, which `linux` documents. `portable` uses only POSIX, so
//! Linux runs the same tests on both. Files in `/proc` and `/sys` are read elsewhere, by code that
//! tolerates their absence.

#[cfg(target_os = "linux")]
mod linux;
#[doc(hidden)]
pub mod portable;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use portable::*;

/// The result of [`read_cached`].
#[derive(Debug, PartialEq, Eq)]
pub enum CachedRead {
    /// The page cache had all the bytes.
    Hit(Vec<u8>),
    /// An ordinary read may wait for the disk.
    Miss,
    /// The file system has no disk, so an ordinary read does not wait.
    InMemory,
}

#[cfg(test)]
mod tests;
