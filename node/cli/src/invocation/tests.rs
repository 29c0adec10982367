//! Checks the conventions on the whole tree of commands.

use clap::CommandFactory as _;

use super::unused::Condition;
use super::*;
use crate::cli::Cli;

/// Returns every command without subcommands, by its path.
fn commands() -> BTreeMap<String, Command> {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let (mut pending, mut found) = (vec![(String::new(), &root)], BTreeMap::new());
    while let Some((path, command)) = pending.pop() {
        let named = |sub: &Command| format!("{path} {}", sub.get_name()).trim().to_owned();
        pending.extend(command.get_subcommands().map(|sub| (named(sub), sub)));
        if !command.has_subcommands() {
            found.insert(path, command.clone());
        }
    }
    assert!(found.len() > 100);
    found
}

fn words(line: &str) -> Vec<OsString> {
    format!("kontiki {line}").split(' ').map(OsString::from).collect()
}

fn parsed(line: &str) -> Result<(Cli, Invocation), Error> {
    parse(&words(line))
}

#[track_caller]
fn assert_refused(line: &str, text: &str) {
    let error = parsed(line).expect_err(line);
    assert!(error.exit_code() == 2 && error.to_string().contains(text), "{line}: {error}");
}

fn accepts(argument: &Arg, value: &str) -> bool {
    let alone = Arg::new("value").value_parser(argument.get_value_parser().clone());
    Command::new("test").arg(alone).try_get_matches_from(["test", value]).is_ok()
}

#[test]
fn every_command_and_argument_has_a_help_text() {
    let root = Cli::command();
    let mut pending = vec![&root];
    while let Some(command) = pending.pop() {
        let name = command.get_name();
        assert!(command.get_about().is_some(), "{name}");
        for argument in command.get_arguments().filter(|it| !it.is_hide_set()) {
            assert!(argument.get_help().is_some(), "{name} {}", argument.get_id());
        }
        pending.extend(command.get_subcommands().filter(|it| !it.is_hide_set()));
    }
}

#[test]
fn counts_dry_runs_and_durations_have_one_spelling() {
    let synonyms = "max limit max-records max-messages max-events validate-only check preview plan";
    let mut durations = 0;
    for (path, command) in commands() {
        for argument in command.get_arguments() {
            let Some(long) = argument.get_long() else { continue };
            let place = format!("{path} --{long}");
            assert!(!synonyms.split(' ').any(|synonym| synonym == long), "{place}");
            assert!(!long.ends_with("-ms") && !long.ends_with("seconds"), "{place}");
            assert!(argument.get_all_aliases().unwrap_or_default().is_empty(), "{place}");
            let is_duration = accepts(argument, "5min") && !accepts(argument, "2026-01-31");
            let is_marked = argument.get_value_names().is_some_and(|names| names == [DURATION]);
            assert_eq!(is_duration, is_marked, "{place}");
            for value in ["2000ms", "90s", "5m", "0.5h"].iter().filter(|_| is_duration) {
                assert!(accepts(argument, value), "{place} {value}");
            }
            durations += usize::from(is_duration && !argument.is_global_set());
        }
    }
    assert!(durations >= 20, "{durations}");
}

#[test]
fn a_duration_needs_a_unit() {
    assert_refused("event alter s --max-age 3600", "3600s");
    for line in ["queue receive q --wait=20", "cluster health --wait 600"] {
        assert_refused(line, "no unit");
    }
    for line in ["event alter s --max-age 0", "queue receive q --wait 20ms --timeout 5"] {
        assert!(parsed(line).unwrap().1.warnings.is_empty(), "{line}");
    }
}

#[test]
fn the_version_flag_never_replaces_a_command_silently() {
    for (line, warns) in [
        ("--version", false),
        ("server -V", false),
        ("--bootstrap a:1 --tls schema get --version", false),
        ("topic delete t --version", true),
        ("--version topic delete t", true),
        // A body may start with a hyphen, but these are not bodies.
        ("queue send q --version", true),
        ("publish e -V", true),
    ] {
        let error = parsed(line).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::DisplayVersion, "{line}");
        assert_eq!(skips_command::<Cli>(&error, &words(line)), warns, "{line}");
    }
    assert!(parsed("server -V").unwrap_err().to_string().starts_with("kontiki-server "));
    for line in [
        "consume t --version latest",
        "schema versions s --version 1",
        "schema delete s --version",
        "schema delete s 1 --version 2",
        "schema get --id 1 --version 2",
    ] {
        assert_refused(line, "--version");
    }
}

#[test]
fn a_flag_without_effect_is_reported() {
    assert_refused("bench produce --profile prod", "its own nodes");
    for (line, expected) in [
        ("--tls server", "--tls has no effect on `kontiki server`"),
        ("--bootstrap a:1 version", "--bootstrap has no effect on `kontiki version`"),
        ("consume t --key-separator : --output json", "--key-separator has no effect with"),
        ("publish e --delay 1ms --deliver-at 2", "--delay has no effect with --deliver-at"),
        ("group reset g --from-file f --partition 1", "--partition has no effect with"),
        ("event --store a create-store b", "--store has no effect with NAME"),
        ("queue release q r --unattempted --error e", "--error has no effect without --failed"),
    ] {
        let warnings = parsed(line).unwrap().1.warnings;
        assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{line}: {warnings:?}");
    }
    for line in ["dev --tls", "consume t --key-separator :", "sim run --profile swarm"] {
        assert!(parsed(line).unwrap().1.warnings.is_empty(), "{line}");
    }
}

#[test]
fn the_tables_name_existing_commands_and_arguments() {
    let all = commands();
    let assert_exist = |name: &str, arguments: &[&str]| {
        let found =
            all.iter().find(|(path, _)| format!("{path} ").starts_with(&format!("{name} ")));
        let (_, command) = found.expect(name);
        for argument in arguments.iter().map(|argument| flag_of(argument.as_ref())) {
            let is_meant = |it: &Arg| match argument.strip_prefix("--") {
                Some(long) => it.get_long() == Some(long),
                None => it.is_positional() && it.get_id() == argument,
            };
            assert!(command.get_arguments().any(is_meant), "{name} {argument}");
        }
    };
    destructive::COMMANDS.iter().for_each(|(name, flags, _)| assert_exist(name, flags));
    for (names, flags, condition) in [unused::REFUSED, unused::WARNED].concat() {
        for name in names {
            assert_exist(name, flags);
            match condition {
                Condition::Always(_) => {}
                Condition::With(other) => assert_exist(name, &[other]),
                Condition::Without(others) => assert_exist(name, others),
            }
        }
    }
}

#[test]
fn a_local_command_reports_every_global_flag_but_output() {
    for argument in Cli::command().get_arguments().filter(|it| it.get_id() != "output") {
        let arguments = [(format!("--{}", argument.get_long().unwrap()), String::new())].into();
        let invocation = Invocation { command: "version".into(), arguments, ..Default::default() };
        assert_eq!(unused::check(&invocation).unwrap().len(), 1, "{invocation:?}");
    }
}

#[test]
fn every_command_with_a_destructive_verb_is_protected() {
    let verbs = ["abort", "alter", "delete", "purge", "remove", "reset", "restore", "skip"];
    for path in commands().keys().filter(|path| !path.starts_with("profile ")) {
        let is_listed = destructive::COMMANDS.iter().any(|(name, ..)| name == path);
        assert!(is_listed || !verbs.iter().any(|verb| path.contains(verb)), "{path}");
    }
    for (line, is_destructive) in [
        ("queue receive q", false),
        ("queue receive q --ack", true),
        ("queue redrives q", false),
        ("topic alter t --reset a", true),
        ("topic alter t --reset a --dry-run", false),
    ] {
        let effect = parsed(line).unwrap().1.destructive_effect();
        assert_eq!(effect.is_some(), is_destructive, "{line}");
    }
}
