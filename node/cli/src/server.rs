//! The flags of `kontiki server`. The node itself is in the crate `kontiki-server`.

use crate::cli::SettingArgs;
use crate::config::{self, Config, ConfigError, Invalid};
use crate::exit::Failure;

/// What a node is told.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Settings.
    #[command(flatten)]
    pub settings: SettingArgs,
    /// Start also where everybody who reaches this node may do everything, or reads passwords along
    #[arg(long, env = "KONTIKI_INSECURE")]
    pub insecure: bool,
    /// End when this process ends: it has started the node.
    #[arg(long, hide = true, value_name = "PID")]
    pub parent_pid: Option<i32>,
}

/// Loads the configuration and runs a node until it stops.
///
/// # Errors
/// The configuration is invalid, or the node fails to start or fails while running.
pub fn run(args: Args) -> Result<(), Failure> {
    if let Some(parent) = args.parent_pid {
        kontiki_server::end_with(parent)?;
    }
    kontiki_server::run(load(&args)?)
}

fn load(args: &Args) -> Result<Config, ConfigError> {
    let layers = args.settings.layers()?;
    let config = config::load(&layers)?;
    config.node.validate_server().map_err(|(key, why)| {
        let invalid = Invalid { key: format!("node.{key}"), text: format!("node.{key} {why}") };
        config::blame(&layers, invalid)
    })?;
    if !args.insecure {
        config.check_exposure().map_err(|invalid| config::blame(&layers, invalid))?;
    }
    Ok(config)
}
