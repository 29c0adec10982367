//! Reads the resource usage of processes and their descendants from `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

/// Clock ticks per second: the unit of CPU times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// The cumulative resource usage of a set of processes.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct ResourceUsage {
    /// User and system CPU seconds, including those of descendants that have exited.
    pub cpu_s: f64,
    /// Bytes that the processes caused to be written to storage.
    pub written_bytes: u64,
    /// Current resident memory.
    pub rss_bytes: u64,
}

impl ResourceUsage {
    /// Returns the usage of the processes `roots` and all their descendants. Roots that no longer
    /// exist are ignored.
    pub fn of_trees(roots: &[u32]) -> Self {
        let found = stats();
        let parents = found.iter().map(|(pid, stat)| (*pid, stat.parent)).collect();
        descendants(roots, &parents).iter().fold(Self::default(), |mut sum, pid| {
            let ticks = found.get(pid).map_or(0, |stat| stat.ticks);
            sum.cpu_s += ticks as f64 / TICKS_PER_SECOND;
            sum.written_bytes +=
                read(*pid, "io").as_deref().and_then(parse_written_bytes).unwrap_or(0);
            sum.rss_bytes +=
                read(*pid, "status").as_deref().and_then(parse_resident_bytes).unwrap_or(0);
            sum
        })
    }

    /// Returns the usage of this process, excluding its children.
    pub fn of_this_process() -> Self {
        let pid = std::process::id();
        let ticks = read(pid, "stat").as_deref().and_then(own_ticks).unwrap_or(0);
        Self {
            cpu_s: ticks as f64 / TICKS_PER_SECOND,
            written_bytes: read(pid, "io").as_deref().and_then(parse_written_bytes).unwrap_or(0),
            rss_bytes: read(pid, "status").as_deref().and_then(parse_resident_bytes).unwrap_or(0),
        }
    }

    /// Returns the usage since `earlier`. Resident memory is the larger of the two values.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            cpu_s: self.cpu_s - earlier.cpu_s,
            written_bytes: self.written_bytes.saturating_sub(earlier.written_bytes),
            rss_bytes: self.rss_bytes.max(earlier.rss_bytes),
        }
    }
}

/// Returns the highest resident memory that a process has had, or `None` if it does not exist.
pub fn peak_resident_bytes(pid: u32) -> Option<u64> {
    parse_size(&read(pid, "status")?, "VmHWM:")
}

/// The relevant fields of `/proc/<pid>/stat`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stat {
    parent: u32,
    /// CPU ticks of the process and of the exited children that it has waited for.
    ticks: u64,
}

/// Reads the `stat` file of every process.
fn stats() -> BTreeMap<u32, Stat> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.filter_map(|pid| Some((pid, stat(&read(pid, "stat")?)?))).collect()
}

fn read(pid: u32, file: &str) -> Option<String> {
    fs::read_to_string(format!("/proc/{pid}/{file}")).ok()
}

/// Splits the fields after the process name. The name is in parentheses and may contain any
/// character.
fn fields(stat: &str) -> Option<Vec<&str>> {
    Some(stat.rsplit_once(')')?.1.split_whitespace().collect())
}

fn stat(text: &str) -> Option<Stat> {
    let fields = fields(text)?;
    let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
    let ticks = number(11)? + number(12)? + number(13)? + number(14)?;
    Some(Stat { parent: u32::try_from(number(1)?).ok()?, ticks })
}

/// Parses the CPU ticks of a process, excluding those of its children.
fn own_ticks(text: &str) -> Option<u64> {
    let fields = fields(text)?;
    let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
    Some(number(11)? + number(12)?)
}

fn parse_written_bytes(io: &str) -> Option<u64> {
    io.lines().find_map(|line| line.strip_prefix("write_bytes: "))?.parse().ok()
}

fn parse_resident_bytes(status: &str) -> Option<u64> {
    parse_size(status, "VmRSS:")
}

/// Parses a field of `/proc/<pid>/status` that is given in KiB, and returns it in bytes.
fn parse_size(status: &str, field: &str) -> Option<u64> {
    let kib = status.lines().find_map(|line| line.strip_prefix(field))?;
    Some(kib.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
}

/// Returns `roots` and all their descendants. `parents` maps each process id to its parent's.
fn descendants(roots: &[u32], parents: &BTreeMap<u32, u32>) -> BTreeSet<u32> {
    let mut found: BTreeSet<u32> =
        roots.iter().copied().filter(|pid| parents.contains_key(pid)).collect();
    // Repeat until nothing is added: a child may have a lower process id than its parent.
    loop {
        let before = found.len();
        let below = parents.iter().filter(|(_, parent)| found.contains(parent));
        let below: Vec<u32> = below.map(|(pid, _)| *pid).collect();
        found.extend(below);
        if found.len() == before {
            return found;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &str = "4711 (1_sched (x) y) S 17 4711 4711 0 -1 4194304 100 200 0 0 \
                        150 50 7 3 20 0 24 0 99 1000 200 18446744073709551615";

    #[test]
    fn stat_ticks_include_exited_children() {
        assert_eq!(stat(LINE), Some(Stat { parent: 17, ticks: 210 }));
        assert_eq!(own_ticks(LINE), Some(200));
        assert_eq!(stat("4711 (short) S 17"), None);
        assert_eq!(stat(""), None);
    }

    #[test]
    fn written_bytes_count_only_storage_writes() {
        let io = "rchar: 1\nwchar: 2\nsyscr: 3\nsyscw: 4\nread_bytes: 5\nwrite_bytes: 4096\n\
                  cancelled_write_bytes: 7\n";
        assert_eq!(parse_written_bytes(io), Some(4_096));
        assert_eq!(parse_written_bytes("rchar: 1\n"), None);
    }

    #[test]
    fn resident_memory_is_converted_from_kib() {
        assert_eq!(
            parse_resident_bytes("Name:\tx\nVmHWM:\t  9 kB\nVmRSS:\t   12 kB\n"),
            Some(12_288)
        );
        assert_eq!(parse_resident_bytes("Name:\tkthread\n"), None);
    }

    #[test]
    fn descendants_are_found_regardless_of_pid_order() {
        let parents = [(1, 0), (10, 1), (5, 10), (6, 5), (20, 1), (21, 20)].into();
        assert_eq!(descendants(&[10], &parents), [5, 6, 10].into());
        assert_eq!(descendants(&[20, 99], &parents), [20, 21].into());
    }

    #[test]
    fn usage_of_this_process_is_nonzero() {
        let own = ResourceUsage::of_this_process();
        assert!(own.rss_bytes > 0, "{own:?}");
        assert!(ResourceUsage::of_trees(&[std::process::id()]).rss_bytes > 0);
        assert!(peak_resident_bytes(std::process::id()).is_some_and(|peak| peak > 0));
        let later = ResourceUsage { cpu_s: own.cpu_s + 1.0, ..own };
        assert!((later.since(own).cpu_s - 1.0).abs() < 1e-9);
    }
}
