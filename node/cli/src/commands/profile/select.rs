//! Selects the profile of a client command, and fills in the flags that were not given.

use super::file::Profiles;
use crate::commands::confirmation::Confirmation;
use crate::commands::{CommandError, Globals, output};
use crate::invocation::Invocation;

/// Returns the options with the selected profile applied, if there is one.
///
/// # Errors
/// The profile is missing or invalid, or `KONTIKI_PROFILE` contradicts the given address.
pub(in crate::commands) fn select(
    mut globals: Globals,
    invocation: &Invocation,
) -> Result<Globals, CommandError> {
    if invocation.is_local() {
        return Ok(globals);
    }
    if invocation.has("--profile") {
        // The variables may be left over from work on another cluster.
        globals.ignore_environment(invocation);
    } else {
        globals.profile.take_if(|name| name.is_empty());
    }
    let addresses = globals.addresses();
    if globals.profile.is_none() && !globals.bootstrap.is_empty() {
        // The default profile's credentials must not be sent to another cluster, and a mistake in
        // the file must not stop a command that does not depend on it.
        let all =
            Profiles::load().inspect_err(|error| output::notice(&format!("warning: {error}")));
        if let Ok(Profiles { default: Some(name), profiles, .. }) = all
            && let Some(profile) = profiles.get(&name).filter(|profile| profile.confirm)
            && addresses.iter().any(|address| profile.bootstrap.contains(address))
        {
            require_confirmation(&mut globals, name, invocation);
        }
        return Ok(globals);
    }
    let all = Profiles::load()?;
    let Some(name) = globals.profile.clone().or_else(|| all.default.clone()) else {
        return Ok(globals);
    };
    let profile = all.resolve(&name)?;
    let foreign = addresses.iter().find(|address| !profile.bootstrap.contains(address));
    if let Some(address) = foreign.filter(|_| !invocation.has("--profile")) {
        return Err(CommandError::usage(format!(
            "{address} is not an address of profile {name}: unset KONTIKI_PROFILE, or use --profile"
        )));
    }
    if globals.bootstrap.is_empty() {
        globals.bootstrap = profile.bootstrap;
    }
    globals.security = globals.security.or(profile.security);
    if profile.confirm {
        require_confirmation(&mut globals, name, invocation);
    }
    Ok(globals)
}

fn require_confirmation(globals: &mut Globals, profile: String, invocation: &Invocation) {
    let confirmation = Confirmation { profile, command: invocation.summary() };
    globals.confirmation = (!globals.is_confirmed).then_some(confirmation);
}
