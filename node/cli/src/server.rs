//! The flags of `kontiki server`, and `kontiki config check`, which makes the same checks. The node
//! itself is in the crate `kontiki-server`.

use std::io::Write as _;
use std::path::PathBuf;

use kontiki_server::DevOptions;

use crate::cli::SettingArgs;
use crate::config::{self, Config, ConfigError, InvalidOption, Layer};
use crate::exit::Failure;

/// Arguments of `kontiki server`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Configuration file and overrides.
    #[command(flatten)]
    pub settings: SettingArgs,
    /// Start even if other machines can reach a port without authentication or without TLS
    #[arg(long, env = "KONTIKI_INSECURE")]
    pub insecure: bool,
    /// Exit when the parent process with this id exits
    #[arg(long, hide = true, value_name = "PID")]
    pub parent_pid: Option<i32>,
    /// For `kontiki dev`: advertise to each client the address that it dialed
    #[arg(long, hide = true)]
    pub dev_advertise_dialed: bool,
    /// For `kontiki dev`: report readiness only after this file is deleted
    #[arg(long, hide = true, value_name = "FILE")]
    pub dev_pending_file: Option<PathBuf>,
    /// For `kontiki dev`: reach the peer at the first address through the second (repeatable)
    #[arg(long, hide = true, value_name = "ADDRESS=ADDRESS")]
    pub dev_peer_proxy: Vec<String>,
}

/// Loads the configuration and runs a node until it stops.
///
/// # Errors
/// The configuration is invalid, or the node fails to start or fails while running.
pub fn run(args: Args) -> Result<(), Failure> {
    if let Some(parent) = args.parent_pid {
        kontiki_server::exit_with_parent(parent)?;
    }
    let proxies = args.dev_peer_proxy.iter().filter_map(|pair| pair.split_once('='));
    let dev = DevOptions {
        advertises_dialed: args.dev_advertise_dialed,
        pending_file: args.dev_pending_file,
        peer_proxies: proxies.map(|(peer, proxy)| (peer.to_owned(), proxy.to_owned())).collect(),
    };
    kontiki_server::run(load(&args.settings.layers()?, args.insecure)?, dev)
}

/// Checks that a node can start with these settings.
///
/// # Errors
/// The error with which a node would fail to start.
pub fn check(settings: &SettingArgs, insecure: bool, skip_files: bool) -> Result<(), Failure> {
    let layers = settings.layers()?;
    let config = config::load(&layers)?;
    match config.node.validate_server() {
        // A missing node id is only a warning: several nodes may share this file and get their ids
        // and addresses from flags.
        Err((key, why)) if config.node.id == 0 => {
            let _ = writeln!(
                std::io::stderr(),
                "kontiki: a server would not start with only these settings: node.{key} {why}"
            );
            check_exposure(&layers, &config, insecure)?;
        }
        Ok(()) | Err(_) => check_settings(&layers, &config, insecure)?,
    }
    kontiki_server::check(&config, skip_files)
}

fn load(layers: &[Layer], insecure: bool) -> Result<Config, ConfigError> {
    let config = config::load(layers)?;
    check_settings(layers, &config, insecure)?;
    Ok(config)
}

fn check_settings(layers: &[Layer], config: &Config, insecure: bool) -> Result<(), ConfigError> {
    config.node.validate_server().map_err(|(key, why)| {
        config::with_origin(layers, InvalidOption::new(&format!("node.{key}"), &why))
    })?;
    check_exposure(layers, config, insecure)
}

fn check_exposure(layers: &[Layer], config: &Config, insecure: bool) -> Result<(), ConfigError> {
    if insecure {
        return Ok(());
    }
    config.check_exposure().map_err(|invalid| config::with_origin(layers, invalid))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(set: &[&str]) -> SettingArgs {
        let set = set.iter().map(|setting| (*setting).to_owned()).collect();
        SettingArgs { set, ..SettingArgs::default() }
    }

    #[test]
    fn the_check_rejects_settings_that_a_server_rejects() {
        check(&settings(&[]), false, true).expect("a shared file has no node id");
        let wildcard = ["node.id=1", "node.peer_listen=0.0.0.0:9641", "node.peer_advertise=a:9641"];
        let failure = check(&settings(&wildcard[..2]), true, true).unwrap_err();
        assert!(failure.to_string().contains("node.peer_advertise"), "{failure}");
        let failure = check(&settings(&wildcard), false, true).unwrap_err();
        assert!(failure.to_string().contains("--insecure"), "{failure}");
        check(&settings(&wildcard), true, true).expect("--insecure permits an open listener");
    }
}
