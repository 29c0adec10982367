//! Parses the log filter in `telemetry.log_filter` and `KONTIKI_LOG`.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// An invalid log filter.
#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    /// The filter has a syntax error.
    #[error(transparent)]
    Syntax(#[from] tracing_subscriber::filter::ParseError),
    /// An unknown level. `EnvFilter` would treat it as a module name and hide all other logs.
    #[error(
        "{0:?} is not a log level: use error, warn, info, debug, trace or off; to select a module, \
         add a level, as in {0}=debug"
    )]
    Level(String),
}

/// Crate names that may appear alone in a log filter. Any other word without `_` or `::` is
/// probably a misspelled log level.
const MODULES: [&str; 7] = ["h2", "hyper", "kontiki", "openraft", "tokio", "tonic", "tower"];

/// Parses a log filter: a level, or levels by module.
///
/// # Errors
/// The syntax is invalid, or the filter appears to contain a misspelled level and sets no default
/// level.
pub fn filter(text: &str) -> Result<EnvFilter, FilterError> {
    // Accept the level names that other programs use.
    let normalize = |word: &str| match word.trim().to_ascii_lowercase().as_str() {
        "warning" => "warn".to_owned(),
        "none" => "off".to_owned(),
        _ => word.to_owned(),
    };
    let text = text.split(',').map(normalize).collect::<Vec<_>>().join(",");
    let filter = text.parse::<EnvFilter>()?;
    let words = || text.split(',').map(str::trim).filter(|word| !word.is_empty());
    if words().any(|word| word.parse::<LevelFilter>().is_ok()) {
        return Ok(filter);
    }
    let is_module = |word: &str| word.contains(['=', '_', ':', '[']) || MODULES.contains(&word);
    match words().find(|word| !is_module(word)) {
        None => Ok(filter),
        Some(word) => Err(FilterError::Level(word.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_word_must_be_a_level_or_a_module() {
        for text in [
            "info",
            "WARN",
            "off",
            "",
            "info,openraft=error",
            "info, kontiki_raft",
            "error,hyper",
            "kontiki_broker::produce=trace,warn",
            "info,warning=debug",
            "info,some_library_that_is_gone,another",
            "Warning",
            "none,openraft=error",
        ] {
            assert!(filter(text).is_ok(), "{text}");
        }
        assert_eq!(filter("warning").unwrap().to_string(), "warn");
        for text in ["inof", "verbose,openraft=error", "critical"] {
            let message = filter(text).expect_err(text).to_string();
            assert!(message.contains("is not a log level: use error, warn, info"), "{message}");
        }
    }
}
