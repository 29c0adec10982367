//! Kills a child process when its parent exits, so that a hung run does not continue as an orphan.

/// Makes the kernel kill this process when the thread that spawned it exits.
#[cfg(target_os = "linux")]
pub fn exit_with_parent() {
    #[expect(unsafe_code, reason = "libc has no safe wrapper for prctl")]
    // SAFETY: this call only sets a kernel attribute of the process and accesses no memory.
    let done = unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
    assert_eq!(done, 0, "SIGKILL is a valid signal");
}

/// Does nothing: on other systems, an orphaned run continues to its end.
#[cfg(not(target_os = "linux"))]
pub fn exit_with_parent() {}
