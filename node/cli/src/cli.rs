//! Command-line definition and dispatch to the subcommands.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand};

use crate::commands::{self, ClientCommand, GlobalArgs, Globals, Output};
use crate::config::{self, Config, ConfigError, Layer};
use crate::exit::{self, Failure};
use crate::invocation::Invocation;
use crate::{dev, server};

/// Kontiki, a replicated log and message queue: server, development cluster and client commands
#[derive(Debug, Parser)]
#[command(name = "kontiki", version, propagate_version = true, max_term_width = 100)]
#[command(after_long_help = exit::COMMANDS)]
pub struct Cli {
    /// Flags shared by all client commands.
    #[command(flatten)]
    pub globals: GlobalArgs,
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: Command,
}

/// Top-level subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a node
    ///
    /// Settings are applied in this order, with later ones taking precedence: defaults, the
    /// configuration file, KONTIKI_* environment variables (such as KONTIKI_RAFT__HEARTBEAT_MS for
    /// heartbeat_ms in [raft]), flags. `kontiki config print` lists and describes all settings. On
    /// SIGTERM or SIGINT the node shuts down gracefully: it transfers its leaderships and completes
    /// in-flight requests.
    #[command(after_long_help = exit::table())]
    Server(server::Args),
    /// Run a local multi-node cluster for development
    Dev(dev::Args),
    /// Client commands.
    #[command(flatten)]
    Client(ClientCommand),
    /// Manage profiles, which store a cluster's address, TLS settings and credentials under a name
    ///
    /// They are stored in ~/.config/kontiki/profiles.toml, or in KONTIKI_PROFILES_FILE.
    #[command(subcommand)]
    Profile(commands::ProfileCommand),
    /// Make a backup from the data directories of stopped nodes, without changing them
    ///
    /// Use it if a cluster has lost its quorum permanently, or a shard panics at every start. The
    /// output says which data may be missing. `kontiki backup restore` restores the result.
    /// The exit status is 6 if the backup is written, but may lack acknowledged writes.
    Recover(commands::RecoverArgs),
    /// Generate master keys for encryption at rest and for backups
    #[command(subcommand)]
    Key(commands::KeyCommand),
    /// Run benchmarks on this machine
    Bench(kontiki_bench::BenchArgs),
    /// Run deterministic simulations of a cluster
    ///
    /// Runs the separate program `kontiki-sim`, which the releases for Linux include. See
    /// `kontiki sim --help` for its commands.
    #[command(disable_help_flag = true, disable_version_flag = true)]
    Sim(commands::SimArgs),
    /// Print or check the configuration of a node
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print the version and the supported feature levels
    Version,
    /// Print a shell completion script
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
}

/// Subcommands of `kontiki config`.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Print the effective configuration, with a description of each setting
    ///
    /// The output is a valid TOML configuration file, unless --output json is set.
    Print {
        /// Configuration file and overrides.
        #[command(flatten)]
        settings: SettingArgs,
    },
    /// Check that a node can start with these settings, and print "valid"
    ///
    /// Reads the certificates, keys and access files, and checks that the current user can write
    /// the data directory and the audit file. Fails with the exit status that the server would
    /// have. A missing node id is only a warning, because nodes may share a configuration file.
    Check {
        /// Configuration file and overrides.
        #[command(flatten)]
        settings: SettingArgs,
        /// Check the settings as if the server were started with --insecure
        #[arg(long, env = "KONTIKI_INSECURE")]
        insecure: bool,
        /// Do not check the files and directories that the settings name
        #[arg(long)]
        skip_files: bool,
    },
    /// Print the tables of queue and topic settings as JSON, for `make generate`
    #[command(hide = true)]
    Tables,
}

/// Flags that select a node's configuration file and override its settings.
#[derive(Debug, Clone, Default, Args)]
pub struct SettingArgs {
    /// Configuration file, in TOML format
    #[arg(long, env = "KONTIKI_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Node id, starting at 1 [node.id]
    #[arg(long, env = "KONTIKI_NODE_ID", value_name = "NUMBER")]
    pub node_id: Option<String>,
    /// Derive the node id from a name numbered from 0, as in a StatefulSet: kontiki-0 is node 1,
    /// kontiki-1 is node 2 [node.id]
    #[arg(long, env = "KONTIKI_NODE_NAME", value_name = "NAME-NUMBER", conflicts_with = "node_id")]
    pub node_name: Option<String>,
    /// Data directory [node.data_dir]
    #[arg(long, env = "KONTIKI_DATA_DIR", value_name = "FOLDER")]
    pub data_dir: Option<PathBuf>,
    /// Listen address for gRPC clients [node.client_listen]
    #[arg(long, env = "KONTIKI_CLIENT_LISTEN", value_name = "HOST:PORT")]
    pub client_listen: Option<String>,
    /// Listen address for Kafka clients, or off [node.kafka_listen]
    #[arg(long, env = "KONTIKI_KAFKA_LISTEN", value_name = "HOST:PORT")]
    pub kafka_listen: Option<String>,
    /// Listen address for SQS and SNS clients, or off [node.sqs_listen]
    #[arg(long, env = "KONTIKI_SQS_LISTEN", value_name = "HOST:PORT")]
    pub sqs_listen: Option<String>,
    /// Listen address for AMQP clients, or off [node.amqp_listen]
    #[arg(long, env = "KONTIKI_AMQP_LISTEN", value_name = "HOST:PORT")]
    pub amqp_listen: Option<String>,
    /// Listen address for the RabbitMQ management API, or off [node.management_listen]
    #[arg(long, env = "KONTIKI_MANAGEMENT_LISTEN", value_name = "HOST:PORT")]
    pub management_listen: Option<String>,
    /// Listen address for KurrentDB clients, or off [node.kurrentdb_listen]
    #[arg(long, env = "KONTIKI_KURRENTDB_LISTEN", value_name = "HOST:PORT")]
    pub kurrentdb_listen: Option<String>,
    /// Listen address for schema registry clients, or off [node.registry_listen]
    #[arg(long, env = "KONTIKI_REGISTRY_LISTEN", value_name = "HOST:PORT")]
    pub registry_listen: Option<String>,
    /// Listen address for other nodes [node.peer_listen]
    #[arg(long, env = "KONTIKI_PEER_LISTEN", value_name = "HOST:PORT")]
    pub peer_listen: Option<String>,
    /// Listen address for the HTTP endpoints /metrics, /livez and /readyz [node.http_listen]
    #[arg(long, env = "KONTIKI_HTTP_LISTEN", value_name = "HOST:PORT")]
    pub http_listen: Option<String>,
    /// Address advertised to gRPC clients [node.client_advertise]
    #[arg(long, env = "KONTIKI_CLIENT_ADVERTISE", value_name = "HOST:PORT")]
    pub client_advertise: Option<String>,
    /// Address advertised to Kafka clients [node.kafka_advertise]
    #[arg(long, env = "KONTIKI_KAFKA_ADVERTISE", value_name = "HOST:PORT")]
    pub kafka_advertise: Option<String>,
    /// Address advertised to KurrentDB clients [node.kurrentdb_advertise]
    #[arg(long, env = "KONTIKI_KURRENTDB_ADVERTISE", value_name = "HOST:PORT")]
    pub kurrentdb_advertise: Option<String>,
    /// Address advertised to other nodes [node.peer_advertise]
    #[arg(long, env = "KONTIKI_PEER_ADVERTISE", value_name = "HOST:PORT")]
    pub peer_advertise: Option<String>,
    /// Ids and peer addresses of the nodes that bootstrap the cluster; must be the same on each of
    /// them [node.initial_members]
    #[arg(long, env = "KONTIKI_INITIAL_MEMBERS", value_name = "1=HOST:PORT,...")]
    pub initial_members: Option<String>,
    /// Join an existing cluster through these peer addresses [node.join]
    #[arg(long, env = "KONTIKI_JOIN", value_name = "HOST:PORT,...")]
    pub join: Option<String>,
    /// Rack or availability zone of the node [node.rack]
    #[arg(long, env = "KONTIKI_RACK", value_name = "NAME")]
    pub rack: Option<String>,
    /// Further host names under which browsers use the console [console.allowed_hosts]
    #[arg(long, env = "KONTIKI_CONSOLE_HOSTS", value_name = "NAME,...")]
    pub console_hosts: Option<String>,
    /// A deleted setting, which is refused with its upgrade step
    #[arg(long, hide = true, env = "KONTIKI_CERTIFICATE_ADMINISTRATORS")]
    pub certificate_administrators: Option<String>,
    /// Override any setting, such as raft.heartbeat_ms=100 or server.stop_timeout_ms=1min
    /// (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

impl SettingArgs {
    /// Returns the configuration layers in increasing precedence: file, environment, flags.
    ///
    /// # Errors
    /// A setting is unknown or malformed, or the file cannot be read.
    pub fn layers(&self) -> Result<Vec<Layer>, ConfigError> {
        let mut layers = Vec::new();
        if let Some(path) = &self.config {
            layers.push(Layer::file(path)?);
        }
        let text = |text: OsString| text.into_string().ok();
        let variables = std::env::vars_os();
        let variables = variables.filter_map(|(name, value)| Some((text(name)?, text(value)?)));
        layers.extend(Layer::environment(variables)?);
        let id_from_name = self.node_name.as_deref().map(node_id_from_name).transpose()?;
        // An environment variable that is set from a Kubernetes label is empty if the label is
        // missing.
        let rack = self.rack.clone().filter(|rack| !rack.is_empty());
        let data_dir = self.data_dir.as_ref().map(|path| path.display().to_string());
        let flags = [
            ("--node-id", "node.id", &self.node_id),
            ("--node-name", "node.id", &id_from_name),
            ("--data-dir", "node.data_dir", &data_dir),
            ("--client-listen", "node.client_listen", &self.client_listen),
            ("--kafka-listen", "node.kafka_listen", &self.kafka_listen),
            ("--sqs-listen", "node.sqs_listen", &self.sqs_listen),
            ("--amqp-listen", "node.amqp_listen", &self.amqp_listen),
            ("--management-listen", "node.management_listen", &self.management_listen),
            ("--kurrentdb-listen", "node.kurrentdb_listen", &self.kurrentdb_listen),
            ("--registry-listen", "node.registry_listen", &self.registry_listen),
            ("--peer-listen", "node.peer_listen", &self.peer_listen),
            ("--http-listen", "node.http_listen", &self.http_listen),
            ("--client-advertise", "node.client_advertise", &self.client_advertise),
            ("--kafka-advertise", "node.kafka_advertise", &self.kafka_advertise),
            ("--kurrentdb-advertise", "node.kurrentdb_advertise", &self.kurrentdb_advertise),
            ("--peer-advertise", "node.peer_advertise", &self.peer_advertise),
            ("--initial-members", "node.initial_members", &self.initial_members),
            ("--join", "node.join", &self.join),
            ("--rack", "node.rack", &rack),
            ("--console-hosts", "console.allowed_hosts", &self.console_hosts),
            (
                "--certificate-administrators",
                "access.certificate_administrators",
                &self.certificate_administrators,
            ),
        ];
        for (flag, key, value) in flags {
            if let Some(value) = value {
                layers.push(Layer::setting(flag, key, value)?);
            }
        }
        for setting in &self.set {
            let Some((key, value)) = setting.split_once('=') else {
                let origin = format!("--set {setting}");
                let why = "must be KEY=VALUE, such as raft.heartbeat_ms=100".to_owned();
                return Err(ConfigError::Override { origin, reason: why });
            };
            layers.push(Layer::setting(&format!("--set {key}"), key.trim(), value.trim())?);
        }
        Ok(layers)
    }

    /// Loads the effective configuration.
    ///
    /// # Errors
    /// A setting is unknown or has an invalid value, or the file cannot be read.
    pub fn load(&self) -> Result<Config, ConfigError> {
        config::load(&self.layers()?)
    }
}

/// Returns the node id for a name such as `kontiki-0`: the numeric suffix plus one.
fn node_id_from_name(name: &str) -> Result<String, ConfigError> {
    let number = name.rsplit_once('-').and_then(|(_, number)| number.parse::<u32>().ok());
    number.and_then(|number| number.checked_add(1)).map(|id| id.to_string()).ok_or_else(|| {
        let why = format!("{name:?} must end in a dash and a number, such as kontiki-0");
        ConfigError::Override { origin: "--node-name".to_owned(), reason: why }
    })
}

/// Runs the parsed command.
///
/// # Errors
/// The command failed. The error includes the exit status.
pub fn run(cli: Cli, invocation: &Invocation) -> Result<(), Failure> {
    let globals = Globals::from(cli.globals);
    match cli.command {
        Command::Server(args) => server::run(args),
        Command::Dev(args) => dev::run(args, globals, invocation),
        Command::Client(command) => block_on_command(commands::run(command, globals, invocation)),
        Command::Profile(command) => Ok(commands::manage_profiles(command, globals, invocation)?),
        Command::Recover(args) => block_on_command(commands::recover(args, &globals)),
        Command::Key(command) => Ok(commands::manage_keys(command, &globals)?),
        Command::Bench(args) => {
            let environment = kontiki_bench::Environment {
                tls: globals.security.tls,
                json: globals.output == Output::Json,
                print: |text| Ok(commands::print(text)?),
                probe: |port, tls| Box::pin(dev::ready::probe(port, tls)),
            };
            block_on_command(kontiki_bench::run(args, environment))
        }
        Command::Sim(args) => commands::simulate(&args),
        Command::Config(command) => run_config_command(command, globals.output),
        Command::Version => Ok(commands::print(&version(globals.output))?),
        Command::Completion { shell } => {
            let mut command = <Cli as clap::CommandFactory>::command();
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command, "kontiki", &mut script);
            Ok(commands::print(&String::from_utf8_lossy(&script))?)
        }
    }
}

/// Runs an async command to completion on a new Tokio runtime.
fn block_on_command<E>(command: impl Future<Output = Result<(), E>>) -> Result<(), Failure>
where
    Failure: From<E>,
{
    kontiki_server::install_for_commands();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    Ok(runtime.context("failed to start the async runtime")?.block_on(command)?)
}

fn run_config_command(command: ConfigCommand, output: Output) -> Result<(), Failure> {
    match command {
        ConfigCommand::Print { settings } => {
            let config = config::masked(&settings.load()?);
            let text = match output {
                Output::Human => config::to_toml(&config),
                Output::Json => {
                    let json = serde_json::to_string_pretty(&config);
                    json.expect("the configuration is serializable") + "\n"
                }
            };
            Ok(commands::print(&text)?)
        }
        ConfigCommand::Check { settings, insecure, skip_files } => {
            server::check(&settings, insecure, skip_files)?;
            Ok(commands::print("valid\n")?)
        }
        ConfigCommand::Tables => Ok(commands::print_setting_tables()?),
    }
}

fn version(output: Output) -> String {
    let features = kontiki_state::catalog::FeatureRange::THIS_RELEASE;
    let version = env!("CARGO_PKG_VERSION");
    let (profile, commit) = (crate::profile::NAME, crate::profile::commit());
    let (oldest, newest) = (features.oldest, features.newest);
    let (os, arch) = (std::env::consts::OS, std::env::consts::ARCH);
    match output {
        Output::Human => format!(
            "kontiki {version} ({profile} build, {os} {arch})\n\
             feature levels {oldest} to {newest}\n\
             commit {commit}\n"
        ),
        Output::Json => {
            let document = serde_json::json!({
                "version": version,
                "profile": profile,
                "commit": commit,
                "os": os,
                "arch": arch,
                "feature_level_oldest": oldest.0,
                "feature_level_newest": newest.0,
            });
            format!("{document}\n")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        <Cli as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn flags_override_settings() {
        let cli = Cli::parse_from([
            "kontiki",
            "config",
            "check",
            "--node-id=3",
            "--data-dir=/somewhere",
            "--initial-members=1=a:1,3=c:3",
            "--set",
            "raft.heartbeat_ms = 77",
            "--set=telemetry.log_filter=info,kontiki_raft=debug",
        ]);
        let Command::Config(ConfigCommand::Check { settings, .. }) = cli.command else {
            panic!("{cli:?}");
        };
        let config = settings.load().expect("the settings are valid");
        assert_eq!(config.node.id, 3);
        assert_eq!(config.node.initial_members.to_string(), "1=a:1,3=c:3");
        assert_eq!(config.raft.heartbeat_ms, 77);
        assert_eq!(config.telemetry.log_filter, "info,kontiki_raft=debug");
    }

    #[test]
    fn error_names_the_invalid_flag() {
        let settings = SettingArgs { node_id: Some("three".to_owned()), ..SettingArgs::default() };
        let text = settings.load().expect_err("the id is not a number").to_string();
        assert!(text.starts_with("--node-id: node.id: ") && text.contains("three"), "{text}");
        let settings = SettingArgs { set: vec!["raft".to_owned()], ..SettingArgs::default() };
        let text = settings.load().expect_err("the value is missing").to_string();
        assert_eq!(text, "--set raft: must be KEY=VALUE, such as raft.heartbeat_ms=100");
    }

    #[test]
    fn node_id_is_derived_from_the_name_suffix() {
        let named = |name: &str| {
            let settings = SettingArgs {
                node_name: Some(name.to_owned()),
                rack: Some(String::new()),
                ..SettingArgs::default()
            };
            settings.load().map(|config| (config.node.id, config.node.rack))
        };
        assert_eq!(named("kontiki-0").expect("the name ends in a number"), (1, None));
        assert_eq!(named("a-1-kontiki-12").expect("the name ends in a number"), (13, None));
        for name in ["kontiki", "kontiki-", "kontiki-x", "4", "kontiki-4294967295"] {
            let text = named(name).expect_err("the suffix is invalid").to_string();
            assert!(text.starts_with("--node-name: "), "{text}");
        }
    }

    #[test]
    fn times_and_sizes_may_have_units() {
        let set = ["raft.heartbeat_ms=0.1s", "segments.segment_bytes=32MiB"];
        let set = set.map(str::to_owned).to_vec();
        let config =
            SettingArgs { set, ..SettingArgs::default() }.load().expect("the settings are valid");
        assert_eq!(config.raft.heartbeat_ms, 100);
        assert_eq!(config.segments.segment_bytes, 32 << 20);
    }
}
