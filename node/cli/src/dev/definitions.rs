//! `kontiki dev --definitions`: applies a file before the nodes report that they are ready.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use tokio::process::Command;

use super::node::Node;
use crate::exit::{Exit, Failure};

/// A file of definitions that has not been applied yet.
pub struct Definitions {
    file: PathBuf,
    /// The nodes are not ready while this file exists.
    pending: PathBuf,
}

impl Definitions {
    /// Makes the readiness of `nodes`, which have not been started, wait for `file`.
    pub fn prepare(file: &Path, data_dir: &Path, nodes: &mut [Node]) -> anyhow::Result<Self> {
        let pending = data_dir.join("definitions.pending");
        let created = fs::create_dir_all(data_dir).and_then(|()| fs::write(&pending, ""));
        created.with_context(|| pending.display().to_string())?;
        for node in nodes {
            node.arguments.push(format!("--dev-pending-file={}", pending.display()));
        }
        Ok(Self { file: file.to_owned(), pending })
    }

    /// Runs `kontiki apply`, which prints its changes or errors. `authority` is the CA certificate.
    pub async fn apply(self, node: &Node, authority: Option<&Path>) -> Result<(), Failure> {
        let status = Command::new(&node.binary)
            .args(["apply", &format!("--bootstrap={}", super::local(node.port))])
            .args(authority.map(|path| format!("--tls-ca={}", path.display())))
            .arg("--")
            .arg(&self.file)
            // A profile has the address and credentials of another cluster.
            .env_remove("KONTIKI_PROFILE")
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
