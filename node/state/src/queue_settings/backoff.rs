//! The delay before a failed message is delivered again.

use minicbor::{Decode, Encode};

use super::{SPAN_MS_MAX, check_range};
use crate::level::FeatureLevel;
use crate::rejection::Rejection;
use crate::settings::format::{Format, Range, Values, parse_thousandths, show_thousandths};

/// Maximum jitter, in thousandths.
const JITTER_MAX: u16 = 1_000;
/// Maximum backoff factor (100), in thousandths.
const FACTOR_MAX: u32 = 100_000;
/// Upper bound of `first_exponent`.
pub(super) const EXPONENT_MAX: i64 = 64;

/// The format of [`Backoff::factor_milli`]. [`Backoff::validate`] checks its range.
pub(super) struct Factor;

impl Format<u32> for Factor {
    fn parse(&self, _name: &str, text: &str) -> Result<u32, String> {
        parse_thousandths(text)
    }

    fn show(&self, value: &u32) -> String {
        show_thousandths((*value).max(1_000))
    }

    fn values(&self) -> Values {
        Values::Decimals(Range::new(1, i64::from(FACTOR_MAX / 1_000)))
    }
}

/// The redelivery delay after the n-th failure: `min(max, base * factor^(n - 1 + first_exponent)) *
/// (1 ± jitter)`, but at least `base`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Backoff {
    /// The base delay in milliseconds, up to 7 days; 0 = no delay.
    #[n(0)]
    pub base_ms: i64,
    /// The growth factor in thousandths, 1,000 to 100,000; 0 means 1,000.
    #[n(1)]
    pub factor_milli: u32,
    /// The exponent of the growth factor in the delay after the first failure; at most 64.
    #[n(2)]
    pub first_exponent: u8,
    /// The maximum delay in milliseconds, up to 7 days; 0 = 7 days.
    #[n(3)]
    pub max_ms: i64,
    /// The jitter in thousandths of the delay, up to 1,000.
    #[n(4)]
    pub jitter_milli: u16,
}

impl Backoff {
    /// The default backoff: 100 ms, doubling up to one minute, so that a failing message cannot
    /// starve the others. Applies to queues created at feature level 3 or later.
    pub const NEW_QUEUE_DEFAULT: Self = Self {
        base_ms: 100,
        factor_milli: 2_000,
        first_exponent: 0,
        max_ms: 60_000,
        jitter_milli: 0,
    };

    pub(super) fn validate(&self, name: &str) -> Result<(), Rejection> {
        let Self { base_ms, factor_milli, first_exponent, max_ms, jitter_milli } = *self;
        check_range(&format!("{name}.base_ms"), base_ms, 0, SPAN_MS_MAX)?;
        if factor_milli != 0 {
            let factor = i64::from(factor_milli);
            check_range(&format!("{name}.factor_milli"), factor, 1_000, i64::from(FACTOR_MAX))?;
        }
        check_range(&format!("{name}.first_exponent"), i64::from(first_exponent), 0, EXPONENT_MAX)?;
        check_range(&format!("{name}.max_ms"), max_ms, 0, SPAN_MS_MAX)?;
        check_range(
            &format!("{name}.jitter_milli"),
            i64::from(jitter_milli),
            0,
            i64::from(JITTER_MAX),
        )
    }

    /// Returns the delay after failure number `failed` (from 1). The jitter derives from `seed`, so
    /// that every replica computes the same delay.
    pub fn delay_ms(&self, failed: u32, seed: u64, level: FeatureLevel) -> i64 {
        if self.base_ms <= 0 {
            return 0;
        }
        let max = if self.max_ms > 0 { self.max_ms } else { SPAN_MS_MAX };
        let factor = i128::from(self.factor_milli.max(1_000));
        let mut delay = i128::from(self.base_ms);
        let exponent = failed.saturating_sub(1).saturating_add(u32::from(self.first_exponent));
        for _ in 0..exponent {
            if delay >= i128::from(max) || factor == 1_000 {
                break;
            }
            delay = delay * factor / 1_000;
        }
        let floor = if level >= FeatureLevel::BACKOFF_FLOOR { self.base_ms.into() } else { 0_i128 };
        let delay = delay.min(i128::from(max)).max(floor);
        // A pseudo-random number from 0 to 2,000.
        let mixed = (seed ^ (seed >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33;
        let spread = i128::from(mixed % 2_001) - 1_000;
        let jitter = delay * spread * i128::from(self.jitter_milli) / 1_000_000;
        // Reflecting at the floor keeps retries spread out. Clamping would make half coincide.
        let jittered = floor + (delay + jitter - floor).abs();
        i64::try_from(jittered).expect("at most twice the longest delay")
    }

    /// Checks that a cluster at `level` waits for the base although the maximum is lower.
    ///
    /// # Errors
    /// The level would shorten every delay to the maximum.
    pub fn check_floor(&self, level: FeatureLevel) -> Result<(), Rejection> {
        if (1..self.base_ms).contains(&self.max_ms) {
            let feature = format!("a backoff_base_ms above backoff_max_ms ({})", self.max_ms);
            level.require(FeatureLevel::BACKOFF_FLOOR, feature)?;
        }
        Ok(())
    }
}
