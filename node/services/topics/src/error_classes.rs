//! Parses and formats a queue's retry policy per error class. For example, the setting
//! `backoff.class.timeout` can be `base=1000,factor=2,max=60000`, `reject` or `no-retry`.

use kontiki_base::Error;
use kontiki_state::queue::{Backoff, QueueSettings, Retry};
use kontiki_state::settings::{
    Unit, parse_integer, parse_share, parse_thousandths, show_thousandths,
};

use crate::queue_settings::invalid_value;

/// Prefix of the settings that define a retry policy per error class. The class name follows.
pub(crate) const PREFIX: &str = "backoff.class.";

const EXPECTED: &str = "reject, no-retry, or base=MS with any of factor, first_exponent, max=MS \
                        and jitter, such as base=1000,factor=2,max=60000";

/// Sets the retry policy of an error class. An empty value removes it.
pub(crate) fn set(
    settings: &mut QueueSettings,
    name: &str,
    class: &str,
    value: &str,
) -> Result<(), Error> {
    let retry = match value {
        "" => {
            settings.backoff_classes.remove(class);
            return Ok(());
        }
        "reject" => Retry::Reject,
        "no-retry" => Retry::Never,
        _ => Retry::Backoff(parse(name, value)?),
    };
    settings.backoff_classes.insert(class.to_owned(), retry);
    Ok(())
}

fn parse(name: &str, value: &str) -> Result<Backoff, Error> {
    let mut backoff = Backoff::default();
    let Backoff { base_ms, factor_milli, first_exponent, max_ms, jitter_milli } = &mut backoff;
    let mut seen_keys = Vec::new();
    for part in value.split(',') {
        let (key, text) = part.split_once('=').unwrap_or((part, ""));
        let field = format!("{name}, {key}");
        let invalid = |expected: String| invalid_value(&field, text, &expected);
        match key {
            _ if seen_keys.contains(&key) => {
                return Err(invalid_value(&field, value, "each key at most once"));
            }
            "base" => *base_ms = parse_integer(Some(Unit::Time), text).map_err(invalid)?,
            "factor" => *factor_milli = parse_thousandths(text).map_err(invalid)?,
            "first_exponent" => {
                *first_exponent = parse_integer(Unit::of(&field), text).map_err(invalid)?;
            }
            "max" => *max_ms = parse_integer(Some(Unit::Time), text).map_err(invalid)?,
            "jitter" => *jitter_milli = parse_share(text).map_err(invalid)?,
            _ => return Err(invalid_value(name, value, EXPECTED)),
        }
        seen_keys.push(key);
    }
    if seen_keys.contains(&"base") {
        Ok(backoff)
    } else {
        Err(invalid_value(name, value, EXPECTED))
    }
}

/// Returns the name and value of each error class's setting.
pub(crate) fn show(settings: &QueueSettings) -> impl Iterator<Item = (String, String)> {
    settings.backoff_classes.iter().map(|(class, retry)| {
        let text = match retry {
            Retry::Reject => "reject".to_owned(),
            Retry::Never => "no-retry".to_owned(),
            Retry::Backoff(backoff) => format_backoff(backoff),
        };
        (format!("{PREFIX}{class}"), text)
    })
}

fn format_backoff(backoff: &Backoff) -> String {
    let Backoff { base_ms, factor_milli, first_exponent, max_ms, jitter_milli } = *backoff;
    let mut text = format!("base={base_ms}");
    if factor_milli > 1_000 {
        text += &format!(",factor={}", show_thousandths(factor_milli));
    }
    if first_exponent > 0 {
        text += &format!(",first_exponent={first_exponent}");
    }
    if max_ms > 0 {
        text += &format!(",max={max_ms}");
    }
    if jitter_milli > 0 {
        text += &format!(",jitter={}", show_thousandths(jitter_milli.into()));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_one(settings: &mut QueueSettings, value: &str) -> Result<(), Error> {
        set(settings, "backoff.class.timeout", "timeout", value)
    }

    #[test]
    fn a_class_policy_round_trips_through_text() {
        let mut settings = QueueSettings::default();
        for text in [
            "base=1000,factor=2,max=60000",
            "base=5,factor=1.5,first_exponent=3,max=9,jitter=0.25",
            "base=0",
            "reject",
            "no-retry",
        ] {
            set_one(&mut settings, text).unwrap();
            assert_eq!(settings.validate(), Ok(()));
            let shown: Vec<_> = show(&settings).collect();
            assert_eq!(shown, [("backoff.class.timeout".to_owned(), text.to_owned())]);
        }
        set_one(&mut settings, "base=1s,factor=2,max=1min").unwrap();
        let shown: Vec<_> = show(&settings).map(|(_, text)| text).collect();
        assert_eq!(shown, ["base=1000,factor=2,max=60000"], "times may have units");
        set_one(&mut settings, "").unwrap();
        assert_eq!(settings, QueueSettings::default());
    }

    #[test]
    fn the_error_names_the_invalid_key() {
        let mut settings = QueueSettings::default();
        let mut rejection = |value| set_one(&mut settings, value).unwrap_err().detail;
        assert!(rejection("never").contains("expected reject, no-retry, or base=MS"));
        assert!(rejection("factor=2").contains("expected reject, no-retry, or base=MS"));
        assert!(rejection("base=1,pause=2").contains("setting backoff.class.timeout is"));
        assert!(rejection("base=soon").contains("setting backoff.class.timeout, base is \"soon\""));
        assert!(rejection("base=1,base=2").contains("each key at most once"));
        assert!(rejection("base=1,jitter=70").contains("expected 0 to 1"));
    }
}
