//! Deliberate bugs for the model test in `tests/model`, each in a pair of features. They are
//! compiled only with the feature `faults`, which no release build has, and only the program
//! `kontiki-under-test` enables one.

/// A deliberate bug that the model test must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ModelMutant {
    /// A topic with a codec refuses small batches.
    CompressionRefusesSmallRecords,
    /// Transaction markers count as lag.
    LagCountsMarkers,
    /// Retention removes the records of open transactions.
    RetentionIgnoresTransactions,
    /// A persistent subscription delivers deleted events.
    SubscriptionDeliversDeleted,
    /// A FIFO queue drops a message instead of dead-lettering it.
    FifoDropsDeadLetters,
}

#[cfg(feature = "faults")]
static ENABLED: std::sync::OnceLock<ModelMutant> = std::sync::OnceLock::new();

#[cfg(feature = "faults")]
impl ModelMutant {
    /// Returns the bug with this name in `tests/model/mutants.py`.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "compression-refuses-small-records" => Some(Self::CompressionRefusesSmallRecords),
            "lag-counts-markers" => Some(Self::LagCountsMarkers),
            "retention-ignores-transactions" => Some(Self::RetentionIgnoresTransactions),
            "subscription-delivers-deleted" => Some(Self::SubscriptionDeliversDeleted),
            "fifo-drops-dead-letters" => Some(Self::FifoDropsDeadLetters),
            _ => None,
        }
    }

    /// Enables this bug for the whole process. Only the first call has an effect.
    pub fn enable(self) {
        ENABLED.get_or_init(|| self);
    }

    /// Whether this bug is enabled in this process.
    pub fn is_enabled(self) -> bool {
        ENABLED.get() == Some(&self)
    }
}

#[cfg(not(feature = "faults"))]
impl ModelMutant {
    /// Whether this bug is enabled in this process.
    pub const fn is_enabled(self) -> bool {
        false
    }
}
