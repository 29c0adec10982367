//! Subtraction for counts and byte totals, whose underflow is a bug.
//!
//! A server must not panic on one: that would halt every replica of the shard, and an earlier
//! release may have stored a total that is too low. Tests and the simulation must, or the bug would
//! stay hidden. Times, distances and remaining budgets may reach zero, and use `saturating_sub`.

use std::ops::Sub;
use std::panic::Location;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Not a Cargo feature, because `make run` shares its artifacts with the tests.
static IS_FATAL: AtomicBool = AtomicBool::new(cfg!(test));
static REPORT: OnceLock<fn(&Location<'_>)> = OnceLock::new();

/// Returns `total - amount`. After an underflow, reports it and returns zero, as earlier releases
/// did, so that replicas stay identical.
///
/// # Panics
/// On an underflow in this crate's tests, or after [`make_fatal`].
#[track_caller]
pub fn subtract<T: Default + PartialOrd + Sub<Output = T>>(total: T, amount: T) -> T {
    if amount <= total {
        return total - amount;
    }
    underflow(IS_FATAL.load(Ordering::Relaxed));
    T::default()
}

#[cold]
#[track_caller]
fn underflow(is_fatal: bool) {
    assert!(!is_fatal, "accounting underflow: more was subtracted than had been added");
    if let Some(report) = REPORT.get() {
        report(Location::caller());
    }
}

/// Makes every later underflow in this process panic. Only for tests and the simulation.
pub fn make_fatal() {
    IS_FATAL.store(true, Ordering::Relaxed);
}

/// Sets the function that gets the source location of each underflow. Only the first call has an
/// effect.
pub fn report_to(report: fn(&Location<'_>)) {
    REPORT.get_or_init(|| report);
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    #[test]
    #[should_panic(expected = "accounting underflow")]
    fn an_underflow_fails_a_test() {
        let _ = subtract(2_u64, 3);
    }

    #[test]
    fn a_server_reports_the_location_of_an_underflow() {
        static LINE: AtomicU32 = AtomicU32::new(0);
        report_to(|at| LINE.store(at.line(), Ordering::Relaxed));
        assert_eq!((subtract(3_u64, 3), LINE.load(Ordering::Relaxed)), (0, 0));
        underflow(false);
        assert_eq!(LINE.load(Ordering::Relaxed), line!() - 1);
    }
}
