//! Startup checks, shared with `kontiki config check`. They modify nothing and use no network, so
//! they are safe to run next to a running node.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::anyhow;
use rustix::fs::{Access, AtFlags, CWD};
use rustix::io::Errno;
use tonic::transport::Endpoint;

use super::data_dir::{DataDirError, LOCK_FILE, ROWS_DIR, SEGMENTS_DIR};
use crate::config::{Config, GATEWAYS};
use crate::exit::{Exit, Failure};
use crate::net::TransportSecurity;

/// Runs the startup checks without starting a node. With `skip_files`, the files and directories
/// named in the settings are not accessed.
///
/// # Errors
/// Returns the first failed check, with the exit status that a starting node would have.
pub fn check(config: &Config, skip_files: bool) -> Result<(), Failure> {
    if skip_files {
        return check_addresses(config);
    }
    check_data_dir(&config.node.data_dir)?;
    super::keys::load(config)?;
    run(config)?;
    console_login(config)?;
    key_fetcher(config)?;
    config.access.check_files().map_err(usage)
}

/// Reads the files of the console's single sign-on, if it is enabled.
pub(super) fn console_login(config: &Config) -> Result<Option<kontiki_console::Login>, Failure> {
    kontiki_console::Login::new(&config.console, &config.access).map_err(usage)
}

/// Reads the files for fetching the keys of token issuers.
pub(super) fn key_fetcher(config: &Config) -> Result<kontiki_console::KeyFetcher, Failure> {
    kontiki_console::KeyFetcher::new(&config.console, &config.access).map_err(usage)
}

/// Runs the startup checks, and returns the loaded certificates and peer secret. It does not read
/// the administrator and JWKS files, because they may be pipes, which the broker could not read a
/// second time.
pub(super) fn run(config: &Config) -> Result<TransportSecurity, Failure> {
    check_addresses(config)?;
    let security = TransportSecurity::load(config).map_err(usage)?;
    if let Some(path) = &config.access.audit_file {
        check_audit_file(path, &config.node.data_dir).map_err(|error| {
            usage(format!("access.audit_file = {} is not writable: {error}", path.display()))
        })?;
    }
    Ok(security)
}

fn usage(reason: String) -> Failure {
    Failure::new(Exit::Usage, anyhow!(reason))
}

fn check_addresses(config: &Config) -> Result<(), Failure> {
    if let Some(endpoint) = &config.telemetry.otlp_endpoint
        && let Err(error) = Endpoint::from_shared(endpoint.clone())
    {
        let endpoint = kontiki_text::mask_url(endpoint);
        let reason = anyhow!("telemetry.otlp_endpoint = {endpoint:?}: {error}");
        return Err(Failure::new(Exit::Usage, reason));
    }
    let node = &config.node;
    let mut listeners = vec![
        ("node.http_listen".to_owned(), node.http_listen.as_str()),
        ("node.peer_listen".to_owned(), node.peer_listen.as_str()),
        ("node.client_listen".to_owned(), node.client_listen.as_str()),
    ];
    for (name, listener) in &config.listen {
        listeners.push((format!("listen.{name}.address"), listener.address.as_str()));
    }
    // Check only the protocol listeners with an explicit address. If a default port is in use, the
    // node just starts without that listener.
    for gateway in &GATEWAYS {
        listeners
            .extend(gateway.explicit_address(node).map(|it| (format!("node.{}", gateway.key), it)));
    }
    for (index, (key, address)) in listeners.iter().enumerate() {
        if let Some((other, _)) = listeners[..index].iter().find(|it| overlap(it.1, address)) {
            let reason = anyhow!("cannot listen on {key} = {address}: {other} uses the same port");
            return Err(Failure::new(Exit::Address, reason));
        }
    }
    Ok(())
}

/// Whether two listeners certainly conflict. Host names are not resolved; port 0 is any free port.
fn overlap(one: &str, other: &str) -> bool {
    let (Ok(a), Ok(b)) = (one.parse::<SocketAddr>(), other.parse::<SocketAddr>()) else {
        return one == other && !one.ends_with(":0");
    };
    let covers = |wide: SocketAddr, other: SocketAddr| {
        wide.ip().is_unspecified()
            && (wide.is_ipv4() == other.is_ipv4() || wide.is_ipv6() && is_dual_stack())
    };
    a.port() != 0 && a.port() == b.port() && (a.ip() == b.ip() || covers(a, b) || covers(b, a))
}

/// Whether a listener on `[::]` also binds the IPv4 port, which is the Linux default.
fn is_dual_stack() -> bool {
    std::fs::read_to_string("/proc/sys/net/ipv6/bindv6only").is_ok_and(|only| only.trim() == "0")
}

/// Checks that the node can write its files in the data directory. They may have a different owner
/// than the directory, for example after the node was run as root.
fn check_data_dir(dir: &Path) -> Result<(), DataDirError> {
    let check = |path: &Path, result: io::Result<()>| {
        result.map_err(|source| DataDirError::Io { path: path.to_owned(), source })
    };
    let lock = dir.join(LOCK_FILE);
    match lock.metadata() {
        Ok(found) if found.is_dir() => check(&lock, Err(Errno::ISDIR.into()))?,
        Ok(_) => check(&lock, check_writable(&lock))?,
        Err(_) => check(dir, check_dir(dir))?,
    }
    [dir.join(ROWS_DIR), dir.join(SEGMENTS_DIR)].iter().try_for_each(|it| check(it, check_dir(it)))
}

/// Checks that the directory is writable or can be created.
fn check_dir(path: &Path) -> io::Result<()> {
    // Find the closest ancestor that exists. Joining to `.` makes the search end at the working
    // directory if the path is relative.
    for dir in Path::new(".").join(path).ancestors() {
        match dir.metadata() {
            Ok(found) if found.is_dir() => return check_writable(dir),
            Ok(_) => return Err(Errno::NOTDIR.into()),
            // A missing directory can be created, so check its parent next. That does not hold for
            // a symlink to a missing target.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !dir.is_symlink() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Checks that the file is writable or can be created, without opening it: it may be a pipe.
fn check_audit_file(path: &Path, data_dir: &Path) -> io::Result<()> {
    match path.metadata() {
        Ok(found) if found.is_dir() => Err(Errno::ISDIR.into()),
        Ok(_) => check_writable(path),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        // The path is a symlink to a missing file, which will be created when it is opened.
        Err(_) if path.is_symlink() => Ok(()),
        Err(error) => {
            let path = std::path::absolute(path)?;
            match path.parent() {
                Some(dir) if dir.exists() => check_writable(dir),
                // The audit file's directory does not exist yet, but the node will create it along
                // with its data directory.
                Some(dir) if std::env::current_dir()?.join(data_dir).starts_with(dir) => Ok(()),
                Some(_) | None => Err(error),
            }
        }
    }
}

fn check_writable(path: &Path) -> io::Result<()> {
    match rustix::fs::accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        Err(errno @ (Errno::ACCESS | Errno::ROFS)) => Err(errno.into()),
        // Treat other errors as writable: a sandbox may simply be blocking this system call.
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;
    use std::path::PathBuf;

    use super::*;

    fn config(dir: &Path) -> Config {
        let mut config = Config::default();
        config.node.data_dir = dir.join("new/data");
        config
    }

    #[test]
    fn the_check_creates_nothing() {
        let scratch = tempfile::tempdir().unwrap();
        let mut config = config(scratch.path());
        for audit in [scratch.path().join("audit.log"), config.node.data_dir.join("audit.log")] {
            config.access.audit_file = Some(audit);
            check(&config, false).unwrap();
        }
        assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 0);
    }

    #[test]
    fn missing_and_invalid_files_are_named() {
        let settings: [fn(&mut Config, PathBuf); 4] = [
            |config, path| config.access.administrator_file = Some(path),
            |config, path| config.access.jwks_file = Some(path),
            |config, path| config.access.peer_secret_file = Some(path),
            |config, path| {
                config.tls.certificate_file = Some(path.clone());
                config.tls.key_file = Some(path);
            },
        ];
        let scratch = tempfile::tempdir().unwrap();
        std::fs::write(scratch.path().join("garbage"), "x").unwrap();
        for set in settings {
            for name in ["absent", "garbage"] {
                let mut config = config(scratch.path());
                set(&mut config, scratch.path().join(name));
                let failure = check(&config, false).expect_err(name);
                assert_eq!(failure.status, Exit::Usage.code(), "{failure}");
                assert!(failure.to_string().contains(name), "{failure}");
                check(&config, true).unwrap();
            }
        }
    }

    #[test]
    fn paths_that_cannot_be_written_are_rejected() {
        let scratch = tempfile::tempdir().unwrap();
        let file = scratch.path().join("file");
        std::fs::write(&file, "").unwrap();
        let mut config = config(scratch.path());
        for audit in [scratch.path().to_owned(), scratch.path().join("a/b"), file.join("a")] {
            config.access.audit_file = Some(audit);
            let failure = check(&config, false).unwrap_err();
            assert!(failure.to_string().contains("access.audit_file"), "{failure}");
        }
        for data_dir in [file.join("data"), file] {
            config.node.data_dir = data_dir;
            assert_eq!(check(&config, false).unwrap_err().status, Exit::Data.code());
        }
    }

    #[test]
    fn unusable_entries_and_dangling_links_are_rejected() {
        let obstacles: [fn(&Path) -> io::Result<()>; 4] = [
            |dir| std::fs::create_dir(dir.join(LOCK_FILE)),
            |dir| std::fs::write(dir.join(ROWS_DIR), ""),
            |dir| std::os::unix::fs::symlink("unmounted", dir.join(SEGMENTS_DIR)),
            |dir| {
                std::fs::remove_dir(dir)?;
                std::os::unix::fs::symlink("unmounted", dir)
            },
        ];
        for obstruct in obstacles {
            let scratch = tempfile::tempdir().unwrap();
            let config = config(scratch.path());
            std::fs::create_dir_all(&config.node.data_dir).unwrap();
            check(&config, false).unwrap();
            obstruct(&config.node.data_dir).unwrap();
            assert_eq!(check(&config, false).unwrap_err().status, Exit::Data.code());
        }
    }

    #[test]
    fn a_starting_node_leaves_a_piped_administrator_file_to_the_broker() {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(b"root:correct horse\n").unwrap();
        drop(writer);
        let scratch = tempfile::tempdir().unwrap();
        let mut config = config(scratch.path());
        config.access.administrator_file = Some(format!("/dev/fd/{}", reader.as_raw_fd()).into());
        run(&config).unwrap();
        config.access.check_files().unwrap();
    }

    #[test]
    fn unusable_addresses_are_rejected() {
        let mut config = Config::default();
        config.node.amqp_listen = Some("0.0.0.0:9640".to_owned());
        assert_eq!(check(&config, true).unwrap_err().status, Exit::Address.code());
        config.node.amqp_listen = Some("127.0.0.2:9640".to_owned());
        check(&config, true).unwrap();
        assert!(!overlap("127.0.0.1:0", "127.0.0.1:0") && overlap("localhost:1", "localhost:1"));
        assert_eq!(overlap("0.0.0.0:1", "[::]:1"), is_dual_stack());
        assert!(!overlap("0.0.0.0:1", "[::1]:1"));
        config.telemetry.otlp_endpoint = Some("http://a b".to_owned());
        assert_eq!(check(&config, true).unwrap_err().status, Exit::Usage.code());
    }
}
