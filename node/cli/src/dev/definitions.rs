//! `kontiki dev --definitions`: applies a file before the nodes report that they are ready.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use tokio::process::Command;

use super::node::Node;
use crate::config::Config;
use crate::exit::{Exit, Failure};

const TLS_VARIABLES: [&str; 5] =
    ["KONTIKI_TLS", "KONTIKI_TLS_CA", "KONTIKI_TLS_CERT", "KONTIKI_TLS_KEY", "KONTIKI_TLS_NAME"];
const LOGIN_VARIABLES: [&str; 4] =
    ["KONTIKI_USER", "KONTIKI_PASSWORD", "KONTIKI_PASSWORD_FILE", "KONTIKI_TOKEN_FILE"];

/// Returns the environment variables that can only be meant for another cluster.
pub fn foreign_variables(config: &Config) -> Vec<&'static str> {
    let mut names = vec!["KONTIKI_PROFILE"];
    if !config.tls.is_required() {
        names.extend(TLS_VARIABLES);
    }
    if !config.access.enabled {
        names.extend(LOGIN_VARIABLES);
    }
    names
}

/// A file of definitions that has not been applied yet.
pub struct Definitions {
    file: PathBuf,
    /// The nodes are not ready while this file exists.
    pending: PathBuf,
    foreign_variables: Vec<&'static str>,
}

impl Definitions {
    /// Makes the readiness of `nodes`, which have not been started, wait for `file`.
    pub fn prepare(
        file: &Path,
        data_dir: &Path,
        config: &Config,
        nodes: &mut [Node],
    ) -> anyhow::Result<Self> {
        let pending = data_dir.join("definitions.pending");
        fs::write(&pending, "").with_context(|| pending.display().to_string())?;
        for node in nodes {
            node.arguments.push(format!("--dev-pending-file={}", pending.display()));
        }
        Ok(Self { file: file.to_owned(), pending, foreign_variables: foreign_variables(config) })
    }

    /// Runs `kontiki apply`, which prints its changes or errors. `authority` is the CA certificate.
    pub async fn apply(self, node: &Node, authority: Option<&Path>) -> Result<(), Failure> {
        let mut command = Command::new(&node.binary);
        for name in self.foreign_variables {
            command.env_remove(name);
        }
        let status = command
            .args([
                "apply",
                "--default-owner=dev",
                &format!("--bootstrap={}", super::local(node.port)),
            ])
            .args(authority.map(|path| format!("--tls-ca={}", path.display())))
            .arg("--")
            .arg(&self.file)
            .kill_on_drop(true)
            .status()
            .await
            .context("failed to run `kontiki apply`")?;
        if !status.success() {
            let code = status.code().and_then(|code| u8::try_from(code).ok());
            let error = anyhow!("failed to apply the definitions in {}", self.file.display());
            return Err(Failure { status: code.unwrap_or(Exit::Failed.code()), error });
        }
        Ok(fs::remove_file(&self.pending).with_context(|| self.pending.display().to_string())?)
    }
}
