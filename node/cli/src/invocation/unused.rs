//! Reports flags that would have no effect.
//!
//! A combination that a release accepted causes only a warning, because scripts often pass the same
//! flags to every command. New flags are refused, if possible by the parser's `conflicts_with`.

use self::Condition::{Always, With, Without};
use super::{Invocation, refusal};

/// The circumstances in which a flag has no effect.
#[derive(Debug, Clone, Copy)]
pub(super) enum Condition {
    /// The command never uses it, for this reason.
    Always(&'static str),
    /// This argument is present.
    With(&'static str),
    /// All these arguments are absent.
    Without(&'static [&'static str]),
}

/// Commands with their subcommands, flags, and when those have no effect.
pub(super) type Rule = (&'static [&'static str], &'static [&'static str], Condition);

/// The commands that use no cluster's address.
pub(super) const LOCAL: &[&str] = &[
    "backup list",
    "backup prune",
    "backup verify",
    "completion",
    "config",
    "key",
    "profile delete",
    "profile describe",
    "profile list",
    "profile use",
    "recover",
    "sim",
    "version",
];
const CONNECTION: &[&str] = &[
    "--allow-plain-text",
    "--bootstrap",
    "--password-file",
    "--profile",
    "--timeout",
    "--token-file",
    "--user",
    "--yes",
];
const TLS: &[&str] = &["--tls-ca", "--tls-cert", "--tls-key", "--tls-name"];
const JSON: &str = "--output=json";
const NOT_A_CLIENT: Condition = Always("it connects to no cluster");
const OWN_NODES: Condition = Always("it starts its own nodes");
const NODE_TLS: Condition = Always("a node takes its certificates from the [tls] settings");
const NOT_STORED: Condition = Always("a profile does not store it");

pub(super) const REFUSED: &[Rule] = &[
    (&["bench"], &["--profile"], OWN_NODES),
    (&["profile alter", "profile create"], &["--profile", "--timeout", "--yes"], NOT_STORED),
];

// The parser waives `requires` if the required flag conflicts with a given one, so some rules
// repeat it.
pub(super) const WARNED: &[Rule] = &[
    (LOCAL, CONNECTION, NOT_A_CLIENT),
    (LOCAL, TLS, NOT_A_CLIENT),
    (LOCAL, &["--tls"], NOT_A_CLIENT),
    (&["bench", "dev"], CONNECTION, OWN_NODES),
    (&["bench", "dev"], TLS, OWN_NODES),
    (&["server"], &["--tls"], NODE_TLS),
    (&["server"], TLS, NODE_TLS),
    (&["server"], CONNECTION, Always("it is a flag of client commands")),
    (&["completion", "config check", "dev", "server", "sim"], &[JSON], Always("it prints text")),
    (&["backup restore", "backup verify"], &["--allow-unencrypted"], Without(&["--key-file"])),
    (
        &["bench disk"],
        &["--binary", "--compare", "--config", "--encrypt", "--nodes", "--tls", "--users"],
        Always("it starts no node"),
    ),
    (
        &["bench console", "bench disk", "bench partitions"],
        &["--record-bytes"],
        Always("its sizes are fixed"),
    ),
    (&["bind", "unbind"], &["--on-body"], Without(&["--policy"])),
    (&["consume"], &["--key-separator"], With(JSON)),
    (&["event create-store"], &["--store"], With("name")),
    (&["group reset"], &["--partition"], With("--from-file")),
    (&["key generate"], &[JSON], Without(&["file"])),
    (&["link run"], &[JSON], Without(&["--dry-run"])),
    (&["link run"], &["--listen"], With("--dry-run")),
    (&["link run", "link status"], &["--timeout"], Always("links have their own timeouts")),
    (&["produce"], &["--chunk-bytes"], Without(&["--file"])),
    (&["produce"], &["--key-separator"], With("--input=json")),
    (&["publish"], &["--delay"], With("--deliver-at")),
    (&["queue peek", "queue redrive"], &["--filter-kind"], Without(&["--filter"])),
    (&["queue release"], &["--error", "--error-class"], Without(&["--failed"])),
    (&["schema export"], &["--output=human"], Always("it prints JSON lines")),
    (&["schema get"], &["--deleted"], With("--id")),
    (&["schema mode"], &["--force"], Without(&["--set"])),
    (&["subscribe"], &["--from"], Without(&["pattern", "--reset"])),
    (&["subscribe"], &["--syntax"], Without(&["pattern"])),
    (&["subscribe"], &["--topic-separator"], With(JSON)),
    (&["subscribe", "subscription create"], &["--policy-on"], Without(&["--policy"])),
    (&["topic list-keys"], &["--as-version"], Without(&["--values", JSON])),
];

/// Returns the warnings, or the error for the first refused flag.
pub(super) fn check(invocation: &Invocation) -> Result<Vec<String>, clap::Error> {
    match problems(REFUSED, invocation).first() {
        Some(problem) => Err(refusal(problem)),
        None => Ok(problems(WARNED, invocation)),
    }
}

fn problems(rules: &[Rule], invocation: &Invocation) -> Vec<String> {
    let mut problems = Vec::new();
    for (commands, flags, condition) in rules {
        if !commands.iter().any(|command| invocation.is(command)) {
            continue;
        }
        let circumstance = match condition {
            Always(reason) => format!("on `kontiki {}`: {reason}", invocation.command),
            With(other) if invocation.has(other) => format!("with {}", display(other)),
            Without(others) if !others.iter().any(|other| invocation.has(other)) => {
                let others = Vec::from_iter(others.iter().map(|other| display(other)));
                format!("without {}", others.join(" or "))
            }
            With(_) | Without(_) => continue,
        };
        let given = flags.iter().filter(|flag| invocation.has(flag));
        problems.extend(given.map(|flag| format!("{flag} has no effect {circumstance}")));
    }
    problems
}

/// Returns the name that an argument has in the help.
fn display(argument: &str) -> String {
    if argument.starts_with('-') { argument.to_owned() } else { argument.to_uppercase() }
}
