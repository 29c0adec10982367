//! The names of metrics and alerts, to compare with the released ones in `tests/tidy/released`.

/// Returns a line for each metric in `docs/reference/metrics.md`, with its type, and for each alert
/// in a Prometheus rule file.
#[must_use]
pub fn monitoring_names(metrics: &str, rules: &str) -> Vec<String> {
    let metrics = metrics.lines().filter_map(|line| {
        let (name, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        Some(format!("{} {name}", rest.split_once(" |")?.0))
    });
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    metrics.chain(alerts.map(|name| format!("alert {name}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::compare;

    #[test]
    fn a_renamed_alert_and_a_changed_metric_type_are_found() {
        let current =
            monitoring_names("| `a` | gauge | A |\n| `b` | gauge | B |", "  - alert: New");
        let (removed, added) = compare(&["gauge a", "counter b", "alert Old"], &current);
        assert_eq!(removed, ["counter b", "alert Old"]);
        assert_eq!(added, ["gauge b", "alert New"]);
    }
}
