//! `kontiki diagnose`: prints the broker's findings, each with its clients and the next step.

use clap::Args;
use kontiki_client::v1;
use serde_json::{Value, json};

use super::output::{self, counted, line};
use super::{CommandError, Globals};

/// Arguments of `diagnose`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
The exit status is 0 if nothing needs attention, 4 if something does, and 6 if nothing was found but
some figures are unknown.

Examples:
  kontiki diagnose
  kontiki diagnose queue jobs")]
pub struct DiagnoseArgs {
    /// Check only objects of this type
    #[arg(value_name = "TYPE", value_parser = ["queue", "group", "subscription", "transaction"])]
    object: Option<String>,
    /// Check only the object with this name, or the transaction with this id
    name: Option<String>,
    /// Maximum number of findings of each kind, up to 100
    #[arg(long, value_name = "NUMBER", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    count: u32,
}

pub(super) async fn run(args: DiagnoseArgs, globals: &Globals) -> Result<(), CommandError> {
    let request = v1::DiagnoseRequest {
        object: args.object.unwrap_or_default(),
        name: args.name.unwrap_or_default(),
        limit: args.count,
    };
    let found = globals.client()?.admin().diagnose(request).await?;
    if globals.is_json() {
        output::json(&document(&found))?;
    } else {
        print(&found)?;
    }
    let serious = found.problems.iter().filter(|it| it.severity() != v1::Severity::Notice);
    let count = (serious.count() + found.findings.len()) as u64 + found.omitted;
    let unknown = "some figures are unknown: run `kontiki cluster health`";
    let problems = || CommandError::conflict(format!("found {}", counted(count, "problem")));
    match (count, found.complete) {
        (0, true) if globals.is_json() => Ok(()),
        (0, true) => line("Nothing needs attention."),
        (0, false) => Err(CommandError::incomplete(unknown)),
        (_, true) => Err(problems()),
        (_, false) => Err(problems().with_note(unknown)),
    }
}

fn print(found: &v1::DiagnoseResponse) -> Result<(), CommandError> {
    for problem in &found.problems {
        line(&format!("{}: cluster: {}", severity(problem.severity()), problem.text))?;
        line(&format!("  Next: {}", problem.advice))?;
        line("")?;
    }
    for finding in &found.findings {
        let v1::Finding { object, name, kind, text, advice, .. } = finding;
        line(&format!("{}: {object} {name}: {kind}", severity(finding.severity())))?;
        line(&format!("  {text}"))?;
        for client in &finding.clients {
            let leased = client.leased.filter(|count| *count > 0);
            let leased = leased.map(|count| format!("(holds {count})")).unwrap_or_default();
            let mut parts = vec![&*client.protocol, &client.address, &client.name, &leased];
            parts.retain(|part| !part.is_empty());
            line(&format!("  Client: {}", parts.join(" ")))?;
        }
        line(&format!("  Next: {advice}"))?;
        line("")?;
    }
    if found.omitted > 0 {
        line(&format!("{} more: raise --count, or name an object.", found.omitted))?;
    }
    Ok(())
}

fn document(found: &v1::DiagnoseResponse) -> Value {
    let client = |it: &v1::FindingClient| {
        json!({
            "name": it.name, "address": it.address, "protocol": it.protocol, "leased": it.leased,
        })
    };
    let finding = |it: &v1::Finding| {
        json!({
            "kind": it.kind, "severity": severity(it.severity()), "object": it.object,
            "name": it.name, "count": it.count, "text": it.text, "advice": it.advice,
            "clients": it.clients.iter().map(client).collect::<Value>(),
        })
    };
    let problem = |it: &v1::Problem| {
        json!({
            "kind": it.kind, "severity": severity(it.severity()), "text": it.text,
            "advice": it.advice,
        })
    };
    json!({
        "findings": found.findings.iter().map(finding).collect::<Value>(),
        "problems": found.problems.iter().map(problem).collect::<Value>(),
        "omitted": found.omitted,
        "complete": found.complete,
    })
}

fn severity(severity: v1::Severity) -> String {
    severity.as_str_name().trim_start_matches("SEVERITY_").to_lowercase()
}
