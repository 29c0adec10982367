//! Validates the settings of a gateway.

/// An invalid setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{section}.{field} = {value}: must be {expected}")]
pub struct InvalidOption {
    /// Name of the configuration section that contains the setting.
    pub section: &'static str,
    /// Name of the setting.
    pub field: &'static str,
    /// The configured value.
    pub value: String,
    /// A description of the valid values.
    pub expected: String,
}

/// Checks that settings are within their ranges. Each entry is (name, value, minimum, maximum).
pub fn check_ranges(
    section: &'static str,
    rows: &[(&'static str, u64, u64, u64)],
) -> Result<(), InvalidOption> {
    let wrong = rows.iter().find(|(_, value, low, high)| value < low || value > high);
    let Some(&(field, value, low, high)) = wrong else { return Ok(()) };
    let (value, expected) = (value.to_string(), format!("{low} to {high}"));
    Err(InvalidOption { section, field, value, expected })
}
