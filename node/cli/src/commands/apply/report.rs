//! Prints the changes of a plan.

use kontiki_client::v1::{DefinitionChange, DefinitionNote, PlanDefinitionsResponse};
use serde_json::{Value, json};

use super::file::File;
use crate::commands::{CommandError, output};

pub(super) fn count(changes: &[DefinitionChange], action: &str) -> u64 {
    changes.iter().filter(|change| change.action == action).count() as u64
}

/// Returns the number of changes that can drop data.
pub(super) fn lossy(changes: &[DefinitionChange]) -> u64 {
    changes.iter().filter(|change| !change.data_loss.is_empty()).count() as u64
}

pub(super) fn plan(
    PlanDefinitionsResponse { changes, left_behind, opened, .. }: &PlanDefinitionsResponse,
    file: &File,
    json: bool,
) -> Result<(), CommandError> {
    if json {
        let entry = |change: &DefinitionChange| {
            json!({
                "action": change.action,
                "object": change.object,
                "line": file.line(change.index, ""),
                "differences": change.differences,
                "data_loss": change.data_loss,
                "warnings": change.warnings,
            })
        };
        let note = |it: &DefinitionNote| json!({ "object": it.object, "detail": it.detail });
        let mut document = json!({ "changes": changes.iter().map(entry).collect::<Value>() });
        // Scripts compare the output with `{"changes": []}` to see that the cluster matches.
        for (key, notes) in [("left_behind", left_behind), ("opened", opened)] {
            if !notes.is_empty() {
                document[key] = notes.iter().map(note).collect();
            }
        }
        return output::json(&document);
    }
    for change in changes {
        output::line(&format!("{} {}", change.action, change.object))?;
        for (prefix, lines) in [
            ("", &change.differences),
            ("warning: can drop data: ", &change.data_loss),
            ("warning: ", &change.warnings),
        ] {
            lines.iter().try_for_each(|line| output::line(&format!("    {prefix}{line}")))?;
        }
    }
    for (prefix, notes) in [("left behind:", left_behind), ("warning: opens", opened)] {
        for DefinitionNote { object, detail, .. } in notes {
            output::line(&format!("{prefix} {object}: {detail}"))?;
        }
    }
    Ok(())
}

pub(super) fn summary(changes: &[DefinitionChange], is_dry_run: bool) -> String {
    if changes.is_empty() {
        return "No changes".to_owned();
    }
    let [created, updated, deleted] = ["create", "update", "delete"].map(|it| count(changes, it));
    if !is_dry_run {
        return format!("Created {created}, updated {updated}, deleted {deleted}");
    }
    let advice = if lossy(changes) > 0 { "; this needs --allow-data-loss" } else { "" };
    format!("Dry run: would create {created}, update {updated}, delete {deleted}{advice}")
}
