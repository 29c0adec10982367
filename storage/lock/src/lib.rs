//! Locks under which a panic stops the node.
//!
//! A panic can leave the data of a lock half changed. The standard library then poisons the lock,
//! which every caller has to handle, and `parking_lot` lets the next caller use the data. These
//! locks wrap those of `parking_lot`, and instead call the function that was given to [`on_panic`].
//! A panic that is caught before it reaches the guard has no effect.
//!
//! For data that stays usable after a panic, such as a cache, use `parking_lot` directly.

use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;
use std::thread;

pub use parking_lot::RwLockReadGuard;

static STOP: OnceLock<fn()> = OnceLock::new();

/// Sets the function that ends the process when a panic unwinds through a [`Guard`]. It runs while
/// the lock is still held, so no other thread sees the data. Only the first call has an effect.
///
/// Without one, the lock is released as usual, so that a failed test does not end the other tests.
pub fn on_panic(stop: fn()) {
    STOP.get_or_init(|| stop);
}

/// A mutual exclusion lock.
#[derive(Debug, Default)]
pub struct Mutex<T>(parking_lot::Mutex<T>);

/// The guard of a [`Mutex`].
pub type MutexGuard<'a, T> = Guard<parking_lot::MutexGuard<'a, T>>;

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self(parking_lot::Mutex::new(value))
    }

    /// Blocks until the mutex is free, and locks it.
    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        Guard::new(self.0.lock())
    }

    /// Locks the mutex if it is free.
    #[inline]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().map(Guard::new)
    }

    /// Returns the data without locking, which the exclusive borrow makes unnecessary.
    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }
}

/// A reader-writer lock. A reader changes nothing, so only a writer's panic stops the node.
#[derive(Debug, Default)]
pub struct RwLock<T>(parking_lot::RwLock<T>);

/// The guard of the writer of a [`RwLock`].
pub type RwLockWriteGuard<'a, T> = Guard<parking_lot::RwLockWriteGuard<'a, T>>;

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self(parking_lot::RwLock::new(value))
    }

    /// Locks for reading. New readers wait behind a waiting writer, so a thread that already reads
    /// can deadlock if it calls this again.
    #[inline]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read()
    }

    /// Locks for writing.
    #[inline]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        Guard::new(self.0.write())
    }
}

/// Exclusive access to the data of a lock, which is released when this is dropped.
#[derive(Debug)]
#[must_use = "the lock is released when the guard is dropped"]
pub struct Guard<G> {
    inner: G,
    /// A destructor may take a lock during an unrelated panic, which does not interrupt its change.
    was_panicking: bool,
}

impl<G> Guard<G> {
    #[inline]
    fn new(inner: G) -> Self {
        Self { inner, was_panicking: thread::panicking() }
    }
}

impl<G: Deref> Deref for Guard<G> {
    type Target = G::Target;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl<G: DerefMut> DerefMut for Guard<G> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

impl<G> Drop for Guard<G> {
    #[inline]
    fn drop(&mut self) {
        if thread::panicking()
            && !self.was_panicking
            && let Some(stop) = STOP.get()
        {
            stop();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    thread_local! {
        static IS_STOPPED: Cell<bool> = const { Cell::new(false) };
    }

    /// Runs a function that may panic, and returns whether a node would have stopped.
    fn stops(run: impl FnOnce()) -> bool {
        on_panic(|| IS_STOPPED.set(true));
        let _ = catch_unwind(AssertUnwindSafe(run));
        IS_STOPPED.take()
    }

    fn panic_with<T>(_held: T) {
        panic!("injected");
    }

    #[test]
    fn a_panic_with_exclusive_access_stops_the_node() {
        let (mutex, shared) = (Mutex::new(0_u8), RwLock::new(0_u8));
        assert!(stops(|| panic_with(mutex.lock())));
        assert!(stops(|| panic_with(mutex.try_lock())));
        assert!(stops(|| panic_with(shared.write())));
    }

    #[test]
    fn a_panic_of_a_reader_or_after_the_release_does_not() {
        let (mutex, shared) = (Mutex::new(0_u8), RwLock::new(0_u8));
        assert!(!stops(|| panic_with(shared.read())));
        assert!(!stops(|| {
            *mutex.lock() += 1;
            panic!("injected");
        }));
    }

    #[test]
    fn a_panic_that_is_caught_under_the_lock_does_not() {
        let mutex = Mutex::new(0_u8);
        assert!(!stops(|| {
            let _guard = mutex.lock();
            let _ = catch_unwind(|| panic_with(0_u8));
        }));
    }

    #[test]
    fn a_destructor_may_take_a_lock_during_a_panic() {
        struct CountOnDrop<'a>(&'a Mutex<u8>);

        impl Drop for CountOnDrop<'_> {
            fn drop(&mut self) {
                *self.0.lock() += 1;
            }
        }

        let drops = Mutex::new(0_u8);
        assert!(!stops(|| panic_with(CountOnDrop(&drops))));
        assert_eq!(*drops.lock(), 1);
    }
}
