//! `kontiki apply` and `kontiki export`: the definitions of a cluster's objects in one file. A node
//! validates them and plans the changes.

mod file;
mod report;
mod sections;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use clap::builder::PossibleValuesParser;
use kontiki_client::{Admin, v1};
use kontiki_definitions::{Definition, KINDS};
use serde_json::{Value, json};

use self::file::File;
use super::output::{self, counted};
use super::{CommandError, Globals};
use crate::invocation::destructive;

/// Make topics, queues, exchanges, schemas and rules match a file
///
/// The whole file is validated before the first change. A setting that the file omits is reset to
/// its default. A file that begins with `owner = "NAME"` owns the objects that it defines. Rules,
/// bindings and permissions need an owner, and are deleted once its file omits them. The plan names
/// the other omitted objects, and says which existing objects it opens, and to whom. Requires the
/// role `administrator`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Example file:
  owner = \"shop\"

  [[topic]]
  name = \"orders\"
  partitions = 6
  settings.retention_ms = \"30d\"

  [[queue]]
  name = \"billing\"

  [[feed]]
  name = \"orders-to-billing\"
  pattern = \"orders\"
  queue = \"billing\"")]
pub struct ApplyArgs {
    /// TOML file in the format of `kontiki export`, or - for standard input
    file: PathBuf,
    /// Validate the file and show the changes, without making them
    #[arg(long)]
    dry_run: bool,
    /// Owner of the file, unless the file names one
    #[arg(long, value_name = "NAME")]
    default_owner: Option<String>,
    /// Also delete the other objects of the file's owner that the file no longer defines
    #[arg(long)]
    prune: bool,
    /// Limit --prune to names with this prefix; an owner's omitted rules, bindings and permissions
    /// are deleted anyway
    #[arg(long, requires = "prune")]
    prefix: Option<String>,
    /// Limit --prune to these comma-separated kinds; an owner's omitted rules, bindings and
    /// permissions are deleted anyway
    #[arg(long, requires = "prune", value_delimiter = ',', value_parser = kinds())]
    kind: Vec<String>,
    /// Allow changes that can drop data, such as lowering a retention or deleting a queue
    #[arg(long)]
    allow_data_loss: bool,
}

/// Print topics, queues, exchanges, schemas and rules as a file for `kontiki apply`
///
/// The file has no messages, offsets, users or temporary queues. Requires the role `administrator`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Export only objects whose names start with this prefix
    #[arg(long)]
    prefix: Option<String>,
    /// Export only objects of these comma-separated kinds
    #[arg(long, value_delimiter = ',', value_parser = kinds())]
    kind: Vec<String>,
}

fn kinds() -> PossibleValuesParser {
    PossibleValuesParser::new(KINDS)
}

fn scope(kinds: Vec<String>, prefix: Option<String>) -> v1::DefinitionScope {
    let mut scope = v1::DefinitionScope::default();
    (scope.kinds, scope.prefix) = (kinds, prefix.unwrap_or_default());
    scope
}

pub(super) async fn export(args: ExportArgs, globals: &Globals) -> Result<(), CommandError> {
    let request = v1::ExportDefinitionsRequest { scope: Some(scope(args.kind, args.prefix)) };
    let texts = globals.client()?.admin().export_definitions(request).await?.definitions;
    let parsed: Result<Vec<_>, _> = texts.iter().map(|text| Definition::from_json(text)).collect();
    let definitions = parsed.map_err(|error| {
        CommandError::failed(error.detail).with_note("use the program of the cluster's release")
    })?;
    if globals.is_json() {
        let all: Value = definitions.iter().map(|one| json!({ one.kind(): one })).collect();
        return output::json(&json!({ "definitions": all }));
    }
    output::payload(file::render(&definitions)?.trim_end().as_bytes())
}

pub(super) async fn run(args: ApplyArgs, globals: &Globals) -> Result<(), CommandError> {
    let (file, definitions) = File::read(&args.file, args.default_owner)?;
    let mut request = v1::PlanDefinitionsRequest { definitions, ..Default::default() };
    let may_be_truncated = file.is_empty() && args.prefix.is_none();
    request.prune = args.prune.then(|| scope(args.kind, args.prefix));
    let admin = globals.client()?.admin();
    let plan = admin.plan_definitions(request).await?;
    let v1::PlanDefinitionsResponse { changes, errors, .. } = &plan;
    let located =
        errors.iter().map(|it| format!("{}: {}", file.place(it.index, &it.key), it.message));
    file::refuse(&located.collect::<Vec<_>>())?;
    if may_be_truncated && !changes.is_empty() {
        return Err(CommandError::usage(
            "the file defines nothing: to delete its owner's objects, add --prune and --prefix",
        ));
    }
    let printed = report::plan(&plan, &file, globals.is_json());
    // A closed pipe must not end the command with success before its changes are made.
    printed.or_else(|error| if error.is_closed_pipe() { Ok(()) } else { Err(error) })?;
    if !args.dry_run {
        require_consent(changes, args.allow_data_loss, globals)?;
        Box::pin(execute(&admin, changes, &file)).await?;
    }
    if globals.is_json() { Ok(()) } else { output::line(&report::summary(changes, args.dry_run)) }
}

fn require_consent(
    changes: &[v1::DefinitionChange],
    allows_data_loss: bool,
    globals: &Globals,
) -> Result<(), CommandError> {
    let (lossy, deleted) = (report::lossy(changes), report::count(changes, "delete"));
    if lossy > 0 && !allows_data_loss {
        return Err(CommandError::conflict(format!(
            "{} can drop data, so nothing was changed: correct the file, or add --allow-data-loss",
            counted(lossy, "change")
        )));
    }
    let effects = [
        (deleted > 0).then(|| format!("deletes {}", counted(deleted, "object"))),
        (lossy > 0).then(|| format!("can drop data of {}", counted(lossy, "object"))),
    ];
    let commands: BTreeSet<_> = changes.iter().filter_map(equivalent_command).collect();
    let others = commands.into_iter().filter_map(destructive::effect_of).map(str::to_owned);
    let effects: Vec<String> = effects.into_iter().flatten().chain(others).collect();
    if effects.is_empty() { Ok(()) } else { globals.confirm(&effects.join(" and ")) }
}

/// Returns the command that makes the same change, if that is destructive without dropping data.
fn equivalent_command(change: &v1::DefinitionChange) -> Option<&'static str> {
    let adds_partitions = change.differences.iter().any(|line| line.starts_with("partitions: "));
    match change.action.as_str() {
        "update" if adds_partitions => Some("topic add-partitions"),
        "create" if change.object.starts_with("rule deny ") => Some("rule deny"),
        _ => None,
    }
}

async fn execute(
    admin: &Admin,
    changes: &[v1::DefinitionChange],
    file: &File,
) -> Result<(), CommandError> {
    for (done, change) in changes.iter().enumerate() {
        let mut request = v1::ApplyDefinitionRequest::default();
        request.definition.clone_from(&change.definition);
        request.delete = change.action == "delete";
        // The consent covers only the changes whose risk was shown.
        request.allow_data_loss = !change.data_loss.is_empty();
        admin.apply_definition(request).await.map_err(|error| {
            let (place, total) = (file.place(change.index, ""), changes.len());
            CommandError::from(error)
                .context(format_args!("{place}: cannot {} {}", change.action, change.object))
                .with_note(format_args!(
                    "{done} of {total} changes were made: apply the file again"
                ))
        })?;
    }
    Ok(())
}
