//! Deterministic time and random numbers for this process, derived from the seed.
//!
//! All code that needs the system time or random bytes (hash tables, Raft election timeouts, the
//! HTTP `date` header, h2's stream expiry) calls the C library. This module replaces those C
//! functions for the entire program. They behave normally on threads that have not called [`arm`].

#![expect(unsafe_code, reason = "this module overrides C library functions")]

use std::cell::Cell;
use std::time::Duration;

/// Start time of every simulation, in seconds since the Unix epoch (November 14, 2023).
pub const EPOCH_S: u64 = 1_700_000_000;

thread_local! {
    static ARMED: Cell<bool> = const { Cell::new(false) };
    static NOW_NS: Cell<u64> = const { Cell::new(0) };
    static STATE: Cell<u64> = const { Cell::new(0) };
}

/// Makes this thread deterministic: its clock advances only through [`set_now`], and its random
/// numbers are derived from the seed.
pub fn arm(seed: u64) {
    STATE.set(seed);
    NOW_NS.set(0);
    ARMED.set(true);
    // ring calls the kernel directly.
    // SAFETY: the pointer and the length are those of a mutable slice.
    kontiki_encryption::replace_random(|it| unsafe { fill(it.as_mut_ptr().cast(), it.len()) });
}

/// Sets the simulated time that has elapsed since the start of the run.
pub fn set_now(elapsed: Duration) {
    NOW_NS.set(u64::try_from(elapsed.as_nanos()).expect("a run is shorter than 500 years"));
}

/// Derives the seed of an independent random stream from the run's seed and a name. Draws from
/// other streams do not affect it.
pub fn derive_seed(seed: u64, name: &str) -> u64 {
    let mut hash = crate::trace::Fnv::default();
    hash.add(&seed.to_be_bytes());
    hash.add(name.as_bytes());
    mix(hash.0)
}

/// Returns the real monotonic time in milliseconds, for measuring the simulation's speed.
pub fn real_ms() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the system writes into `time`, which outlives the call.
    unsafe { libc::syscall(libc::SYS_clock_gettime, libc::CLOCK_MONOTONIC, &raw mut time) };
    u64::try_from(time.tv_sec * 1_000 + time.tv_nsec / 1_000_000).unwrap_or_default()
}

/// Scrambles the bits of a number, as the last step of the SplitMix64 generator does.
fn mix(number: u64) -> u64 {
    let mut z = number;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

fn next() -> u64 {
    let state = STATE.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
    STATE.set(state);
    mix(state)
}

/// Fills `buffer` with deterministic random bytes. Returns false if [`arm`] was not called on this
/// thread.
///
/// # Safety
/// `buffer` must be writable for `length` bytes.
unsafe fn fill(buffer: *mut libc::c_void, length: usize) -> bool {
    if !ARMED.try_with(Cell::get).unwrap_or(false) {
        return false;
    }
    // SAFETY: the caller guarantees that `buffer` is writable for `length` bytes.
    let bytes = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    for chunk in bytes.chunks_mut(8) {
        chunk.copy_from_slice(&next().to_le_bytes()[..chunk.len()]);
    }
    true
}

/// Overrides the C library's `getrandom`.
///
/// # Safety
/// `buffer` must be writable for `length` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(
    buffer: *mut libc::c_void,
    length: libc::size_t,
    flags: libc::c_uint,
) -> libc::ssize_t {
    // SAFETY: the caller guarantees that `buffer` is writable for `length` bytes.
    if unsafe { fill(buffer, length) } {
        return length.cast_signed();
    }
    // SAFETY: the caller guarantees that `buffer` is writable for `length` bytes.
    unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) as libc::ssize_t }
}

/// Overrides the C library's `getentropy`.
///
/// # Safety
/// `buffer` must be writable for `length` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getentropy(
    buffer: *mut libc::c_void,
    length: libc::size_t,
) -> libc::c_int {
    // SAFETY: the caller guarantees that `buffer` is writable for `length` bytes.
    let filled = unsafe { getrandom(buffer, length, 0) };
    if filled == length.cast_signed() { 0 } else { -1 }
}

/// Overrides the C library's `clock_gettime`.
///
/// # Safety
/// `time` must be writable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(
    clock: libc::clockid_t,
    time: *mut libc::timespec,
) -> libc::c_int {
    if !ARMED.try_with(Cell::get).unwrap_or(false) {
        // SAFETY: the caller guarantees that `time` is writable.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as libc::c_int };
    }
    let now = NOW_NS.get();
    let seconds = EPOCH_S + now / 1_000_000_000;
    let value = libc::timespec {
        tv_sec: seconds.cast_signed(),
        tv_nsec: (now % 1_000_000_000).cast_signed(),
    };
    // SAFETY: the caller guarantees that `time` is writable.
    unsafe { time.write(value) };
    0
}

#[cfg(test)]
mod tests {
    use std::collections::hash_map::RandomState;
    use std::hash::BuildHasher as _;
    use std::time::{SystemTime, UNIX_EPOCH};

    use super::*;

    /// Runs a closure on a new thread, because `HashMap` picks its random seed only once per
    /// thread.
    fn on_a_thread<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> T {
        std::thread::spawn(run).join().expect("the thread does not panic")
    }

    #[test]
    fn hash_tables_take_their_keys_from_the_seed() {
        let keys = |seed| {
            on_a_thread(move || {
                arm(seed);
                RandomState::new().hash_one("a")
            })
        };
        assert_eq!(keys(1), keys(1));
        assert_ne!(keys(1), keys(2));
        let ambient = || on_a_thread(|| RandomState::new().hash_one("a"));
        assert_ne!(ambient(), ambient());
    }

    #[test]
    fn clock_returns_the_simulated_time() {
        let (before, after) = on_a_thread(|| {
            arm(1);
            let started = std::time::Instant::now();
            let before = (SystemTime::now(), started.elapsed());
            set_now(Duration::from_millis(1_234));
            (before, (SystemTime::now(), started.elapsed()))
        });
        let since = |time: SystemTime| {
            time.duration_since(UNIX_EPOCH).expect("the time is after the Unix epoch")
        };
        assert_eq!((since(before.0), before.1), (Duration::from_secs(EPOCH_S), Duration::ZERO));
        let later = Duration::from_millis(1_234);
        assert_eq!((since(after.0), after.1), (Duration::from_secs(EPOCH_S) + later, later));
        assert!(
            SystemTime::now() > UNIX_EPOCH + since(after.0),
            "other threads use the real clock"
        );
    }

    #[test]
    fn streams_do_not_depend_on_each_other() {
        assert_eq!(derive_seed(7, "disk"), derive_seed(7, "disk"));
        assert_ne!(derive_seed(7, "disk"), derive_seed(7, "network"));
        assert_ne!(derive_seed(7, "disk"), derive_seed(8, "disk"));
    }
}
