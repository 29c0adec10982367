//! A slow disk without a page cache, for any executable.
//!
//! A seccomp filter suspends the nodes' positional reads and syncs until the test lets them
//! continue. It needs Linux 5.8, and no privileges.

#![expect(unsafe_code, reason = "rustix has no interface to seccomp")]

use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use std::{fs, io, panic, thread};

const READS: [libc::c_long; 3] = [libc::SYS_pread64, libc::SYS_preadv, libc::SYS_preadv2];
const SYNCS: [libc::c_long; 2] = [libc::SYS_fsync, libc::SYS_fdatasync];

/// A suspended system call.
#[derive(Debug)]
pub struct DiskCall {
    /// Whether it is a read; otherwise it is a sync.
    pub is_read: bool,
    /// The file that it accesses.
    pub path: PathBuf,
}

type Hook = Arc<dyn Fn(&DiskCall) + Send + Sync>;

/// Controls the disk of the nodes that a test starts. It is not slow at first.
#[derive(Default)]
pub struct SlowDisk(Mutex<Option<Hook>>);

impl SlowDisk {
    /// Runs `test` on a new thread. The processes that it starts use the slow disk.
    ///
    /// # Errors
    /// The host does not allow the filter.
    pub fn run(test: impl FnOnce(&Self) + Send) -> io::Result<()> {
        let (disk, (sender, listener)) = (&Self::default(), mpsc::sync_channel(1));
        thread::scope(|scope| {
            let test = scope.spawn(move || {
                sender.send(install_filter()?).expect("the receiver waits");
                test(disk);
                Ok(())
            });
            if let Ok(listener) = listener.recv().map(Arc::new) {
                while !test.is_finished() {
                    let Some(call) = next_call(&listener) else { continue };
                    let listener = Arc::clone(&listener);
                    scope.spawn(move || respond(&listener, call.id, disk.handle(&call)));
                }
            }
            test.join().unwrap_or_else(|cause| panic::resume_unwind(cause))
        })
    }

    /// Suspends each read and sync until `hook` returns. Reads that must not wait miss the cache.
    pub fn suspend(&self, hook: impl Fn(&DiskCall) + Send + Sync + 'static) {
        *self.0.lock().expect("nothing panics under this lock") = Some(Arc::new(hook));
    }

    /// Delays each read and each sync.
    #[expect(clippy::disallowed_methods, reason = "each call has its own thread")]
    pub fn delay(&self, read: Duration, sync: Duration) {
        self.suspend(move |call| thread::sleep(if call.is_read { read } else { sync }));
    }

    /// Returns the error with which the call fails, if any.
    fn handle(&self, call: &libc::seccomp_notif) -> Option<i32> {
        let hook = self.0.lock().expect("nothing panics under this lock").clone()?;
        let (number, [file, .., flags]) = (libc::c_long::from(call.data.nr), call.data.args);
        if number == libc::SYS_preadv2 && flags as i32 & libc::RWF_NOWAIT != 0 {
            return Some(libc::EAGAIN);
        }
        let path = fs::read_link(format!("/proc/{}/fd/{}", call.pid, file as i32)).ok()?;
        hook(&DiskCall { is_read: READS.contains(&number), path });
        None
    }
}

/// Filters the calls of this thread and of those that it starts. Returns the filter's listener.
fn install_filter() -> io::Result<OwnedFd> {
    let rule = |code: u32, k, jf| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut rules = vec![rule(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0)];
    for number in READS.into_iter().chain(SYNCS) {
        rules.push(rule(libc::BPF_JMP | libc::BPF_JEQ, number as u32, 1));
        rules.push(rule(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0));
    }
    rules.push(rule(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0));
    let program = libc::sock_fprog { len: rules.len() as u16, filter: rules.as_mut_ptr() };
    let (mode, flags) = (libc::SECCOMP_SET_MODE_FILTER, libc::SECCOMP_FILTER_FLAG_NEW_LISTENER);
    // SAFETY: the program outlives the call, which returns a new descriptor.
    unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize);
        match libc::syscall(libc::SYS_seccomp, mode, flags, &program) {
            ..0 => Err(io::Error::last_os_error()),
            listener => Ok(OwnedFd::from_raw_fd(listener as i32)),
        }
    }
}

/// Waits briefly for a suspended call.
fn next_call(listener: &OwnedFd) -> Option<libc::seccomp_notif> {
    let mut ready = libc::pollfd { fd: listener.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: both structs consist of integers, and have the types that the calls expect.
    unsafe {
        let mut call: libc::seccomp_notif = std::mem::zeroed();
        let is_ready = libc::poll(&mut ready, 1, 100) == 1 && ready.revents & libc::POLLIN != 0;
        (is_ready && libc::ioctl(ready.fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &mut call) == 0)
            .then_some(call)
    }
}

/// Fails a call with `error`, or lets it continue. Does nothing if its process has exited.
fn respond(listener: &OwnedFd, id: u64, error: Option<i32>) {
    let flags = if error.is_none() { libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32 } else { 0 };
    let mut response = libc::seccomp_notif_resp { id, val: 0, error: -error.unwrap_or(0), flags };
    // SAFETY: the struct has the type that the request expects.
    unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response) };
}
