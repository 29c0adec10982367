//! The filter of the log, as `telemetry.log_filter` and `KONTIKI_LOG` have it.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Why a text is no filter of the log.
#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    /// It has the wrong form.
    #[error(transparent)]
    Form(#[from] tracing_subscriber::filter::ParseError),
    /// It would be taken for the name of a module, and hide everything else.
    #[error(
        "{0:?} is no level: use error, warn, info, debug, trace or off; a module has a level \
         behind it, as in {0}=debug"
    )]
    Level(String),
}

/// Libraries that log, as far as their names could be meant as levels: all others of theirs have a
/// `_` or `::` in them.
const MODULES: [&str; 7] = ["h2", "hyper", "kontiki", "openraft", "tokio", "tonic", "tower"];

/// Reads a filter: a level, or levels by module.
///
/// # Errors
/// It has the wrong form, or no level for everything and a word that is neither one nor a module.
pub fn filter(text: &str) -> Result<EnvFilter, FilterError> {
    // Names that other programs have for levels.
    let known = |word: &str| match word.trim().to_ascii_lowercase().as_str() {
        "warning" => "warn".to_owned(),
        "none" => "off".to_owned(),
        _ => word.to_owned(),
    };
    let text = text.split(',').map(known).collect::<Vec<_>>().join(",");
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
    fn a_word_is_a_level_or_a_module() {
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
            let said = filter(text).expect_err(text).to_string();
            assert!(said.contains("is no level: use error, warn, info"), "{said}");
        }
    }
}
