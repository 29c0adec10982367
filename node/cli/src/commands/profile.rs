//! `kontiki profile`: manages named sets of connection flags.
//!
//! * `file`: the file that stores the profiles
//! * `select`: combines a profile with flags and environment variables

mod file;
mod select;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use self::file::{Profile, Profiles};
pub(super) use self::select::select;
use super::topic::print_result;
use super::{CommandError, Globals, output};
use crate::invocation::Invocation;

const EXAMPLES: &str = "\
A profile stores --bootstrap and the security flags of this command line, but no environment
variables. It has the paths of passwords, tokens and keys, not their contents.

Examples:
  kontiki profile create prod --bootstrap kontiki.example.com:9640 --tls-ca ca.pem \\
      --user ann --password-file ann.password --confirm
  kontiki --profile prod topic list
  kontiki profile alter prod --token-file token --reset confirm";

/// Subcommands of `kontiki profile`.
#[derive(Debug, Subcommand)]
pub enum ProfileCommand {
    /// Create a profile from --bootstrap and the security flags
    #[command(after_long_help = EXAMPLES)]
    Create(ProfileArgs),
    /// Change a profile; settings without a flag are kept
    #[command(after_long_help = EXAMPLES)]
    Alter {
        /// The profile and its new settings.
        #[command(flatten)]
        args: ProfileArgs,
        /// Setting to remove, as shown by `profile describe` (repeatable)
        #[arg(long, value_name = "NAME")]
        reset: Vec<String>,
    },
    /// List profiles
    List,
    /// Show a profile's settings
    Describe {
        /// Profile name
        name: String,
    },
    /// Set the default profile, for commands that are given neither a profile nor an address
    Use {
        /// Profile name
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile by default
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile; the files that it names are kept
    Delete {
        /// Profile name
        name: String,
    },
}

/// Arguments of `profile create` and `profile alter`.
#[derive(Debug, Args)]
pub struct ProfileArgs {
    /// Profile name: 1 to 64 characters from a-z A-Z 0-9 . _ -
    #[arg(value_parser = name)]
    name: String,
    /// Ask before destructive commands; without a terminal, they then need --yes
    #[arg(long)]
    confirm: bool,
}

fn name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_valid = (1..=64).contains(&text.len()) && text.bytes().all(is_allowed);
    is_valid.then(|| text.to_owned()).ok_or("expected 1 to 64 characters from a-z A-Z 0-9 . _ -")
}

/// Runs a `kontiki profile` subcommand.
pub fn run(
    command: ProfileCommand,
    mut globals: Globals,
    invocation: &Invocation,
) -> Result<(), CommandError> {
    globals.ignore_environment(invocation);
    let json = globals.is_json();
    let (verb, name) = match command {
        ProfileCommand::List => return list(&Profiles::load()?, json),
        ProfileCommand::Describe { name } => return describe(&Profiles::load()?, &name, json),
        ProfileCommand::Create(args) => {
            Profiles::update(|all| {
                if all.profiles.contains_key(&args.name) {
                    let text = format!("profile {} exists: use `kontiki profile alter`", args.name);
                    return Err(CommandError::conflict(text));
                }
                store(all, &args, Profile::default(), &globals)
            })?;
            ("Created", args.name)
        }
        ProfileCommand::Alter { args, reset } => {
            Profiles::update(|all| {
                let kept = all.get(&args.name)?.without(&reset)?;
                store(all, &args, kept, &globals)
            })?;
            ("Updated", args.name)
        }
        ProfileCommand::Use { name, .. } => return set_default(name, json),
        ProfileCommand::Delete { name } => {
            Profiles::update(|all| {
                all.get(&name)?;
                all.profiles.remove(&name);
                all.default.take_if(|default| *default == name);
                Ok(())
            })?;
            ("Deleted", name)
        }
    };
    print_result(json, &format!("{verb} profile {name}"), || json!({ "profile": name }))
}

/// Stores `profile`, changed by the flags of the command line.
fn store(
    all: &mut Profiles,
    args: &ProfileArgs,
    mut profile: Profile,
    flags: &Globals,
) -> Result<(), CommandError> {
    let mut security = flags.security.clone();
    for path in security.files() {
        *path = std::path::absolute(&path)?;
        if !path.exists() {
            output::notice(&format!("warning: {} does not exist", path.display()));
        }
    }
    profile.security = security.or(profile.security);
    profile.confirm |= args.confirm;
    if !flags.bootstrap.is_empty() {
        profile.bootstrap = flags.addresses();
    }
    profile.validate(&args.name)?;
    all.profiles.insert(args.name.clone(), profile);
    Ok(())
}

fn set_default(name: Option<String>, json: bool) -> Result<(), CommandError> {
    Profiles::update(|all| {
        name.as_deref().map(|name| all.get(name)).transpose()?;
        all.default.clone_from(&name);
        Ok(())
    })?;
    for variable in ["KONTIKI_PROFILE", "KONTIKI_BOOTSTRAP"] {
        if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            output::notice(&format!("warning: {variable} is set, and overrides the default"));
        }
    }
    let text = match &name {
        Some(name) => format!("The default profile is now {name}"),
        None => "There is no default profile now".to_owned(),
    };
    print_result(json, &text, || json!({ "profile": name }))
}

fn list(all: &Profiles, json: bool) -> Result<(), CommandError> {
    if json {
        let profiles = all.profiles.iter().map(|(name, it)| profile_json(all, name, it));
        return output::json(&profiles.collect());
    }
    let word = |is_set: bool| if is_set { "yes" } else { "-" }.to_owned();
    let rows = all.profiles.iter().map(|(name, profile)| {
        let is_default = all.default.as_ref() == Some(name);
        vec![name.clone(), profile.bootstrap.join(","), word(profile.confirm), word(is_default)]
    });
    output::table(&["PROFILE", "BOOTSTRAP", "CONFIRM", "DEFAULT"], &Vec::from_iter(rows))
}

fn describe(all: &Profiles, name: &str, json: bool) -> Result<(), CommandError> {
    let profile = all.get(name)?;
    if json {
        return output::json(&profile_json(all, name, profile));
    }
    output::line(&format!("{name} (in {})", all.path.display()))?;
    profile.settings().iter().try_for_each(|(key, value)| output::line(&format!("{key} = {value}")))
}

fn profile_json(all: &Profiles, name: &str, profile: &Profile) -> Value {
    json!({ "profile": name, "default": all.default.as_deref() == Some(name), "settings": profile })
}
