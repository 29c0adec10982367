//! Compatibility with released versions: the names of metrics and alerts, and the upgrade page's
//! incompatible changes. `tests/tidy/released` has the files of each release, which never change.

/// The only reasons for which a change may break a working program.
const REASONS: [&str; 2] = ["Wrong result: ", "Security hole: "];

/// The headers of the tables in a release's section that do not list incompatible changes.
const OTHER_TABLES: [&str; 2] = ["| level |", "| symptom |"];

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

/// Returns the incompatible changes in the page's sections "From RELEASE" that lack a valid reason.
/// The changes in `exempt`, one per line, were released before a reason was required.
///
/// # Panics
/// If the page has no such section.
#[must_use]
pub fn unjustified_changes<'a>(page: &'a str, exempt: &str) -> Vec<&'a str> {
    let (_, sections) = page.split_once("\n## From ").expect("the heading exists");
    let is_other = |block: &str| OTHER_TABLES.iter().any(|header| block.starts_with(header));
    let lines = sections.split("\n\n").filter(|block| !is_other(block)).flat_map(str::lines);
    let rows = lines.filter(|line| line.starts_with('|') && !line.starts_with("|---"));
    rows.filter(|row| {
        let mut cells = row.split('|').skip(1).map(str::trim);
        let change = without_link_targets(cells.next().unwrap_or_default());
        let reason = cells.next().unwrap_or_default();
        let has_reason = REASONS.iter().any(|prefix| reason.starts_with(prefix));
        !(has_reason || change == "change" || exempt.lines().any(|line| line == change))
    })
    .collect()
}

/// Removes the targets of Markdown links, so that a page can move without changing a frozen row.
fn without_link_targets(text: &str) -> String {
    let mut parts = text.split("](");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |kept, part| kept + "]" + part.split_once(')').map_or(part, |(_, rest)| rest))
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

    #[test]
    fn a_new_change_needs_an_accepted_reason() {
        let count = |row: &str| {
            let levels = "\n## From 2\n\n| level | enables |\n|---|---|\n| 3 | More. |";
            let page = format!("{levels}\n\n## From 1\n\n| change | action |\n|---|---|\n{row}");
            unjustified_changes(&page, "An [old] one.").len()
        };
        assert_eq!(count("| An [old](a.md) one. | Act. |"), 0);
        assert_eq!(count("| New. | Wrong result: messages were lost. | Act. |"), 0);
        assert_eq!(count("| An [old](a.md) one. And a new one. | Act. |"), 1);
        assert_eq!(count("| New. | It is simpler. | Act. |"), 1);
        assert_eq!(count("| New. | Security hole: | Act. |"), 1);
    }
}
