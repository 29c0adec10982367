//! Deliberate bugs in the segment files that the simulation must detect. Compiled only with the
//! feature `mutants`, which no release build has. Each is inactive until `arm` enables it.

#[cfg(feature = "mutants")]
use std::sync::OnceLock;

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "mutants", derive(strum::IntoStaticStr, strum::VariantArray))]
#[cfg_attr(feature = "mutants", strum(serialize_all = "kebab-case"))]
pub enum Mutant {
    /// Recovery keeps the stored bytes of a journaled payload if the header of its frame is intact.
    TrustTornFrame,
    /// The directory is not synced after a segment is created.
    SkipDirectorySync,
    /// A failed sync of a segment is retried instead of poisoning the store.
    RetryFailedSync,
    /// A read that misses the cache blocks the runtime.
    ReadOnRuntime,
}

#[cfg(feature = "mutants")]
static ARMED: OnceLock<Mutant> = OnceLock::new();

/// Activates a deliberate bug for the whole process. Only the first call has an effect.
#[cfg(feature = "mutants")]
pub fn arm(mutant: Mutant) {
    let _ = ARMED.set(mutant);
}

#[cfg(feature = "mutants")]
pub(crate) fn is(mutant: Mutant) -> bool {
    ARMED.get() == Some(&mutant)
}

#[cfg(not(feature = "mutants"))]
pub(crate) const fn is(_: Mutant) -> bool {
    false
}
