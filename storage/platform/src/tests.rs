//! The same assertions on the versions of this system and on the portable ones.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, ErrorKind};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt as _, symlink};
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{self, Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::CachedRead;

/// Set in a test that runs again as the child of a shell.
const IS_CHILD: &str = "KONTIKI_TEST_IS_CHILD";

/// Runs the current test again as the child of a shell, and kills the shell if the child prints
/// `ready`. Returns the child's other output, once it has ended.
fn output_of_child() -> String {
    let mut shell = Command::new("sh")
        .args(["-c", r#""$@"; exit"#, "sh"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", "--nocapture", thread::current().name().unwrap()])
        .env(IS_CHILD, "1")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = String::new();
    for line in BufReader::new(shell.stdout.take().unwrap()).lines().map(Result::unwrap) {
        if line.ends_with("ready") {
            shell.kill().unwrap();
        }
        output += &line;
    }
    shell.wait().unwrap();
    output
}

macro_rules! suite {
    ($name:ident, $($platform:ident)::+) => {
        mod $name {
            use super::*;
            use $($platform)::+ as platform;

            #[test]
            fn recovery_finds_all_written_bytes_and_none_in_an_unwritten_file() {
                let file = tempfile::tempfile().unwrap();
                let end = || platform::written_end(&file, file.metadata().unwrap().len()).unwrap();
                match platform::allocate(&file, 1 << 20) {
                    Ok(()) => assert_eq!(file.metadata().unwrap().len(), 1 << 20),
                    Err(errno) => assert_eq!(errno, Errno::OPNOTSUPP),
                }
                assert_eq!(end(), 0);
                for offset in [0, 300_000, 2 << 20] {
                    file.write_all_at(b"data", offset).unwrap();
                    assert!((offset + 4..=file.metadata().unwrap().len()).contains(&end()));
                }
            }

            #[test]
            fn eviction_keeps_unsynced_bytes_and_a_cached_read_is_never_partial() {
                let file = tempfile::tempfile().unwrap();
                let bytes: Vec<u8> = (0..=250).cycle().take(200_000).collect();
                file.write_all_at(&bytes, 0).unwrap();
                platform::evict(&file, &(1..150_000));
                platform::trim_heap();
                let mut read = vec![0; bytes.len()];
                file.read_exact_at(&mut read, 0).unwrap();
                assert_eq!(read, bytes);
                if let CachedRead::Hit(read) = platform::read_cached(&file, 70_000, 5) {
                    assert_eq!(read, bytes[5..70_005]);
                }
                assert!(!matches!(platform::read_cached(&file, 2, 199_999), CachedRead::Hit(_)));
            }

            #[test]
            fn syncs_report_their_errors() {
                let dir = tempfile::tempdir().unwrap();
                let file = File::create(dir.path().join("file")).unwrap();
                assert_eq!(platform::sync_data(&file), Ok(()));
                assert_eq!(platform::sync_directory(&File::open(dir.path()).unwrap()), Ok(()));
                let pipe = File::from(std::os::fd::OwnedFd::from(std::io::pipe().unwrap().1));
                assert!(platform::sync_data(&pipe).is_err());
                assert!(platform::sync_directory(&pipe).is_err());
                let missing = platform::sync_tree(&dir.path().join("missing"));
                assert_eq!(missing.unwrap_err().kind(), ErrorKind::NotFound);
            }

            #[test]
            fn a_tree_with_a_cycle_and_a_socket_is_synced() {
                // A sync of the whole disk would wait for the writes of all other tests.
                let in_memory = tempfile::tempdir_in("/dev/shm");
                let dir = in_memory.or_else(|_| tempfile::tempdir()).unwrap();
                fs::create_dir_all(dir.path().join("a/b")).unwrap();
                fs::write(dir.path().join("a/b/file"), "data").unwrap();
                symlink(dir.path(), dir.path().join("a/cycle")).unwrap();
                let _socket = UnixListener::bind(dir.path().join("socket")).unwrap();
                platform::sync_tree(dir.path()).unwrap();
            }

            #[test]
            fn the_limit_of_open_files_is_raised() {
                if env::var_os(IS_CHILD).is_none() {
                    return assert!(output_of_child().contains("1 passed"));
                }
                let maximum = getrlimit(Resource::Nofile).maximum;
                setrlimit(Resource::Nofile, Rlimit { current: Some(256), maximum }).unwrap();
                platform::raise_open_files();
                let raised = getrlimit(Resource::Nofile);
                assert_eq!(raised.maximum, maximum);
                assert!(raised.current >= Some(maximum.unwrap_or(u64::MAX).min(10_240)));
            }

            #[test]
            fn a_process_ends_when_its_parent_is_killed() {
                if env::var_os(IS_CHILD).is_none() {
                    let output = output_of_child();
                    return assert!(output.ends_with("ready"), "{output}");
                }
                platform::terminate_with_parent().unwrap();
                // Long enough for several polls, which must not end the process yet.
                thread::park_timeout(Duration::from_millis(250));
                println!("ready");
                thread::park_timeout(Duration::from_secs(60));
            }

            #[test]
            fn a_connection_accepts_an_ack_timeout() {
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                platform::set_ack_timeout(&stream, Some(Duration::from_secs(1))).unwrap();
                platform::set_ack_timeout(&stream, None).unwrap();
            }

            #[test]
            fn a_socket_name_is_exclusive_until_its_listener_is_gone() {
                // The children of other tests would inherit the listener while they start.
                if env::var_os(IS_CHILD).is_none() {
                    return assert!(output_of_child().contains("1 passed"));
                }
                let name = format!("kontiki-test-{}", process::id());
                let address = platform::named_socket(&name).unwrap();
                for _ in 0..2 {
                    assert!(UnixStream::connect_addr(&address).is_err());
                    let _listener = platform::bind_named_socket(&name).unwrap();
                    let second = platform::bind_named_socket(&name);
                    assert_eq!(second.unwrap_err().kind(), ErrorKind::AddrInUse);
                    UnixStream::connect_addr(&address).unwrap();
                }
                address.as_pathname().map(fs::remove_file).transpose().unwrap();
            }
        }
    };
}

#[cfg(target_os = "linux")]
suite!(linux, crate::linux);
suite!(portable, crate::portable);
