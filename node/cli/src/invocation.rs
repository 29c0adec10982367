//! Parses the command line, and applies the rules that hold for all commands.
//!
//! * `destructive`: the commands that a profile can protect
//! * `unused`: flags that the parser accepts, but that would have no effect

pub mod destructive;
#[cfg(test)]
mod tests;
mod unused;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, Error, Parser};

/// The value name that marks a flag as a duration.
const DURATION: &str = "DURATION";

/// A command line as it was typed, without defaults and environment variables.
#[derive(Debug, Default)]
pub struct Invocation {
    /// The names of the subcommands, such as `queue send`.
    command: String,
    /// The values of the positional arguments.
    operands: Vec<String>,
    /// The last value of each argument, by `--long-name` or, if it is positional, by its id.
    arguments: BTreeMap<String, String>,
    /// Flags without effect that do not stop the command.
    pub warnings: Vec<String>,
}

/// Parses a command line, whose first word is the program.
///
/// # Errors
/// The command line is invalid, or asks for the help or the version.
pub fn parse<Cli: Parser>(words: &[OsString]) -> Result<(Cli, Invocation), Error> {
    let mut root = Cli::command();
    let matches = match root.try_get_matches_from_mut(words) {
        Ok(matches) => matches,
        Err(error) => return Err(version_or(error, &root, words)),
    };
    let mut invocation = Invocation::default();
    invocation.collect(&root, &matches)?;
    invocation.warnings.extend(unused::check(&invocation)?);
    Ok((Cli::from_arg_matches(&matches)?, invocation))
}

impl Invocation {
    /// Whether the command line has an argument. `--flag=value` also requires that value.
    pub fn has(&self, argument: &str) -> bool {
        match argument.split_once('=') {
            Some((name, value)) => self.arguments.get(name).is_some_and(|given| given == value),
            None => self.arguments.contains_key(argument),
        }
    }

    /// Returns the command and its positional arguments, such as `topic delete orders`.
    pub fn summary(&self) -> String {
        [std::slice::from_ref(&self.command), &self.operands].concat().join(" ")
    }

    /// Describes what the command destroys; `None` if it is not destructive.
    pub fn destructive_effect(&self) -> Option<&'static str> {
        destructive::effect(self)
    }

    /// Whether the command uses no cluster's address.
    pub fn is_local(&self) -> bool {
        unused::LOCAL.iter().any(|name| self.is(name))
    }

    /// Whether the command is `name` or one of its subcommands.
    fn is(&self, name: &str) -> bool {
        self.command.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    }

    fn collect(&mut self, command: &Command, matches: &ArgMatches) -> Result<(), Error> {
        // The last subcommand also has the global arguments of those above it.
        if let Some((name, matches)) = matches.subcommand() {
            self.command = format!("{} {name}", self.command).trim_start().to_owned();
            let command = command.find_subcommand(name).expect("the parser has matched it");
            return self.collect(command, matches);
        }
        for argument in command.get_arguments() {
            let id = argument.get_id().as_str();
            if matches.value_source(id) != Some(ValueSource::CommandLine) {
                continue;
            }
            let values = matches.get_raw(id).into_iter().flatten();
            let values = Vec::from_iter(values.map(|value| value.to_string_lossy().into_owned()));
            let name = argument.get_long().map_or(id.to_owned(), |long| format!("--{long}"));
            let value = values.last().cloned().unwrap_or_default();
            check_unit(argument, &name, &value)?;
            self.arguments.insert(name, value);
            if argument.is_positional() {
                self.operands.extend(values);
            }
        }
        Ok(())
    }
}

/// Refuses a duration without a unit: `--max-age 3600` must not silently mean 3.6 seconds.
fn check_unit(argument: &Arg, flag: &str, value: &str) -> Result<(), Error> {
    let is_duration = argument.get_value_names().is_some_and(|names| names == [DURATION]);
    let is_number = value.parse::<u64>().is_ok_and(|number| number > 0);
    // --timeout is documented to count seconds.
    if is_duration && is_number && flag != "--timeout" {
        let advice = format!("write {value}s or {value}ms, for example");
        return Err(refusal(&format!("{flag} {value} has no unit: {advice}")));
    }
    Ok(())
}

/// Returns the part of a word before any `=`.
fn flag_of(word: &OsStr) -> &str {
    word.to_str().and_then(|word| word.split('=').next()).unwrap_or_default()
}

/// Whether `error` prints the program's version although a command has arguments of its own.
pub fn skips_command<Cli: Parser>(error: &Error, words: &[OsString]) -> bool {
    error.kind() == ErrorKind::DisplayVersion && version_query(&Cli::command(), words).is_none()
}

/// Whether the command line has `--version N`, which does not ask for the program's version.
fn selects_version(words: &[OsString]) -> bool {
    let value = words.iter().skip_while(|word| flag_of(word) != "--version").nth(1);
    let value = value.and_then(|word| word.to_str()).unwrap_or_default();
    value == "latest" || value.starts_with(|first: char| first.is_ascii_digit())
}

/// Replaces a parse error with the program's version, if the command line asks only for that. The
/// parser cannot do so for commands that have their own `--version`.
fn version_or(error: Error, root: &Command, words: &[OsString]) -> Error {
    match version_query(root, words) {
        Some(name) => {
            let query = root.clone().display_name(name);
            query.try_get_matches_from(["kontiki", "--version"]).err().unwrap_or(error)
        }
        None if error.kind() == ErrorKind::DisplayVersion && selects_version(words) => {
            refusal("--version prints the program's version, and takes no value in this command")
        }
        None => error,
    }
}

/// Returns a name such as `kontiki-server` if there is `--version`, and besides it only names of
/// commands and global flags.
fn version_query(root: &Command, words: &[OsString]) -> Option<String> {
    let (mut command, mut name, mut is_query) = (root, root.get_name().to_owned(), false);
    let mut words = words.iter().skip(1);
    while let Some(word) = words.next() {
        if word == "--version" || word == "-V" {
            is_query = true;
        } else if let Some(subcommand) = command.find_subcommand(word) {
            (command, name) = (subcommand, format!("{name}-{}", subcommand.get_name()));
        } else {
            let long = flag_of(word).strip_prefix("--")?;
            let global = root.get_arguments().find(|it| it.get_long() == Some(long))?;
            if global.get_action().takes_values() && word == flag_of(word) {
                words.next();
            }
        }
    }
    is_query.then_some(name)
}

fn refusal(problem: &str) -> Error {
    Error::raw(ErrorKind::ArgumentConflict, format!("{problem}\n"))
}
