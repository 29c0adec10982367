//! A temporary PostgreSQL server with an events table. PostgreSQL's own `pgbench` inserts the
//! events, so the benchmark needs no client library.

use std::io::Read as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs};

use anyhow::{Context as _, ensure};

use super::{EVENT_TYPE, STREAMS};
use crate::children::Children;
use crate::harness::ports::free_ports;
use crate::produce::random_bytes;

const PROGRAMS: [&str; 5] = ["postgres", "initdb", "pg_ctl", "psql", "pgbench"];
/// Debian installs each version in a subdirectory of this one, outside `PATH`.
const DEBIAN_VERSIONS: &str = "/usr/lib/postgresql";
/// The user and group `nobody`. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const SETTINGS: [&str; 7] = [
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
    "fsync=on",
    "synchronous_commit=on",
    "max_connections=520",
    // The table fits in memory, and no checkpoint runs during a measurement.
    "shared_buffers=512MB",
    "max_wal_size=8GB",
];
const TABLE: &str = "CREATE TABLE events (stream text, revision bigint, id uuid NOT NULL, \
                     type text NOT NULL, data bytea NOT NULL, PRIMARY KEY (stream, revision))";

/// The directories of PostgreSQL's programs and for its data.
pub(super) struct Installation {
    programs: PathBuf,
    dir: PathBuf,
}

impl Installation {
    /// Finds the programs, and a directory on the disk of `dir`. The error is the reason to skip
    /// PostgreSQL.
    pub(super) fn find(dir: &Path) -> Result<Self, String> {
        let path = env::var_os("PATH").unwrap_or_default();
        let versions = fs::read_dir(DEBIAN_VERSIONS).into_iter().flatten().flatten();
        let newest = versions.map(|version| version.path().join("bin")).max();
        let programs = (env::split_paths(&path).chain(newest))
            .filter_map(|bin| fs::canonicalize(bin).ok())
            .find(|bin| PROGRAMS.iter().all(|program| bin.join(program).exists()))
            .ok_or("install it, with initdb and pgbench in PATH")?;
        fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
        let dir = [dir.to_owned(), env::temp_dir(), PathBuf::from("/var/tmp")]
            .into_iter()
            .filter_map(|candidate| fs::canonicalize(candidate).ok())
            .find(|found| device(found) == device(dir) && (!is_root() || is_public(found)))
            .ok_or("it cannot run as root, so choose a --dir that other users can enter")?;
        Ok(Self { programs, dir })
    }
}

/// A running server. Dropping it stops the server and removes its data.
pub(super) struct Postgres {
    children: Children,
    programs: PathBuf,
    port: String,
    password: String,
    version: String,
    connections: u64,
    runs: u64,
}

impl Postgres {
    /// Starts a server, creates the table and warms it up.
    pub(super) async fn start(
        Installation { programs, dir }: Installation,
        connections: u64,
        data_bytes: usize,
    ) -> anyhow::Result<Self> {
        let children = Children::new_in(&dir, "postgres")?;
        let dir = children.directory().to_owned();
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o700))?;
        // Without a password, any local user could run programs through the server.
        let mut secret = [0; 16];
        fs::File::open("/dev/urandom")?.read_exact(&mut secret)?;
        let password = hex(&secret);
        fs::write(dir.join("password"), &password)?;
        fs::write(dir.join("insert.sql"), script(connections, &random_bytes(data_bytes)))?;
        if is_root() {
            for path in [dir.join("password"), dir.join("insert.sql"), dir.clone()] {
                chown(path, Some(NOBODY), Some(NOBODY))?;
            }
        }
        let (port, version) = (free_ports(1)?[0].to_string(), String::new());
        let mut this = Self { children, programs, port, password, version, connections, runs: 0 };
        let options = ["-D", "data", "-U", "postgres", "-A", "scram-sha-256", "--pwfile=password"];
        this.run("initdb", &[&options[..], &["--no-locale", "--no-sync"]].concat()).await?;
        this.children.start("postgres", &this.programs.join("postgres"), |command| {
            prepare(command, &dir);
            command.args(["-D", "data", "-p", &this.port]);
            command.args(SETTINGS.map(|setting| format!("--{setting}")));
        })?;
        let started = Instant::now();
        this.version = loop {
            this.children.check()?;
            match this.run("psql", &["-XAtc", "SHOW server_version"]).await {
                Ok(text) => break text.split_whitespace().next().unwrap_or_default().to_owned(),
                Err(error) if started.elapsed() > READY_TIMEOUT => return Err(error),
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        };
        this.run("psql", &["-Xc", TABLE]).await?;
        this.insert(1).await?;
        Ok(this)
    }

    pub(super) fn describe(&self) -> String {
        format!("PostgreSQL {} ({} connections)", self.version, self.connections)
    }

    /// Inserts events for this long, and returns the events per second.
    pub(super) async fn insert(&mut self, seconds: u64) -> anyhow::Result<f64> {
        // Each run starts above the revisions of the previous one.
        let first = format!("-Dn={}", self.runs << 32);
        self.runs += 1;
        let (clients, time) = (format!("-c{}", self.connections), format!("-T{seconds}"));
        let options = ["-n", "-Mprepared", "-j2", "-finsert.sql", &first, &clients, &time];
        let output = self.run("pgbench", &options).await?;
        parse_rate(&output).with_context(|| format!("pgbench reported no rate: {output:?}"))
    }

    /// Runs one of PostgreSQL's programs, and returns its output.
    async fn run(&self, program: &str, args: &[&str]) -> anyhow::Result<String> {
        let mut command = tokio::process::Command::from(self.command(program));
        let output = command.args(args).kill_on_drop(true).output().await;
        let output = output.with_context(|| format!("failed to start {program}"))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{program} exited with {}:\n{errors}", output.status);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        prepare(&mut command, self.children.directory());
        command.envs([("PGHOST", "127.0.0.1"), ("PGUSER", "postgres")]);
        command.envs([("PGPORT", &self.port), ("PGPASSWORD", &self.password)]);
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // A killed server would leave its shared memory behind. It may not have started.
        let _ = self.command("pg_ctl").args(["stop", "-D", "data", "-m", "immediate"]).output();
    }
}

/// Sets a program's directory and user. It gets no environment, where `PG*` variables could select
/// another server.
fn prepare(command: &mut Command, dir: &Path) {
    command.env_clear().current_dir(dir);
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Whether every user can enter a directory.
fn is_public(dir: &Path) -> bool {
    dir.ancestors().all(|dir| fs::metadata(dir).is_ok_and(|found| found.mode() & 0o001 != 0))
}

/// Returns a `pgbench` script that inserts one event. A connection has its own streams, and `n`
/// counts its events.
fn script(connections: u64, data: &[u8]) -> String {
    let (owned, data) = (STREAMS / connections, hex(data));
    format!(
        "\\set stream :client_id + {connections} * (:n % {owned})\n\
         \\set revision :n / {owned}\n\
         \\set n :n + 1\n\
         INSERT INTO events VALUES \
         ('stream-' || :stream, :revision, gen_random_uuid(), '{EVENT_TYPE}', '\\x{data}');\n"
    )
}

/// Returns the transactions per second from the output of `pgbench`.
fn parse_rate(output: &str) -> Option<f64> {
    let rest = output.lines().find_map(|line| line.strip_prefix("tps = "))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_read_from_the_summary() {
        let output = "latency average = 9.164 ms\ntps = 6984.5 (without initial connection time)\n";
        assert_eq!(parse_rate(output), Some(6_984.5));
        assert_eq!(parse_rate("latency average = 9.164 ms\n"), None);
    }
}
