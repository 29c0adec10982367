//! Checks the settings of a gateway.

/// A setting that can't work.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{section}.{field} = {value}: must be {expected}")]
pub struct InvalidOption {
    /// The gateway's section of the configuration.
    pub section: &'static str,
    /// Name of the setting.
    pub field: &'static str,
    /// What it is set to.
    pub value: String,
    /// What it may be.
    pub expected: String,
}

/// Checks rows of name, value, smallest value and largest value.
///
/// # Errors
/// The first one that is out of its range.
pub fn check_ranges(
    section: &'static str,
    rows: &[(&'static str, u64, u64, u64)],
) -> Result<(), InvalidOption> {
    let wrong = rows.iter().find(|(_, value, low, high)| value < low || value > high);
    let Some(&(field, value, low, high)) = wrong else { return Ok(()) };
    let (value, expected) = (value.to_string(), format!("{low} to {high}"));
    Err(InvalidOption { section, field, value, expected })
}
