//! Detects the memory limit of the process: the cgroup limit or the machine's memory, whichever is
//! lower.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};

use crate::config::Config;

/// The limit assumed if neither a cgroup limit nor the machine's memory can be read.
const FALLBACK_BYTES: u64 = 4 << 30;

/// By default, the memory budget for clients is the limit divided by this value.
const CLIENT_DIVISOR: u64 = 4;

/// Derives unset memory settings from the memory limit.
pub fn apply_defaults(config: &mut Config) {
    let bytes = &mut config.broker.memory.client_bytes_max;
    if *bytes == 0 {
        *bytes = usize::try_from(detect(Path::new("/")) / CLIENT_DIVISOR).unwrap_or(usize::MAX);
    }
    config.grpc.fit_to_memory(*bytes);
}

/// Returns the bytes that this process can allocate: its memory limit, or a lower `ulimit`.
pub fn usable_memory() -> usize {
    let limits = [Resource::Data, Resource::As].map(|it| getrlimit(it).current);
    let bytes = limits.into_iter().flatten().fold(detect(Path::new("/")), u64::min);
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// Returns the memory limit in bytes, reading `proc` and `sys` under `root`.
fn detect(root: &Path) -> u64 {
    let machine =
        fs::read_to_string(root.join("proc/meminfo")).ok().and_then(|text| parse_mem_total(&text));
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().flat_map(|line| cgroup_limits(root, line));
    limits.chain(machine).min().unwrap_or(FALLBACK_BYTES)
}

/// Parses a line such as `MemTotal:       24683456 kB` into bytes.
fn parse_mem_total(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    kib.checked_mul(1_024)
}

/// Returns the memory limits of a cgroup and its ancestors. `line` is from `/proc/self/cgroup`:
/// `0::/path` (v2) or `9:memory:/path` (v1). The root is included, because a container's limit may
/// be there.
fn cgroup_limits(root: &Path, line: &str) -> Vec<u64> {
    let mut parts = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else { return Vec::new() };
    let (top, file) = if controllers.is_empty() {
        (root.join("sys/fs/cgroup"), "memory.max")
    } else if controllers.split(',').any(|name| name == "memory") {
        (root.join("sys/fs/cgroup/memory"), "memory.limit_in_bytes")
    } else {
        return Vec::new();
    };
    let own: PathBuf = top.join(path.trim_start_matches('/'));
    let ancestors = own.ancestors().take_while(|dir| dir.starts_with(&top));
    // The value `max` (unlimited) fails to parse and is skipped.
    let limit = |dir: &Path| fs::read_to_string(dir.join(file)).ok()?.trim().parse().ok();
    ancestors.filter_map(limit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a temporary root directory with the given files.
    fn fake_root(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("temp dir is created");
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("the path has a parent"))
                .expect("the directory is created");
            fs::write(path, text).expect("the file is written");
        }
        root
    }

    const MACHINE: (&str, &str) = ("proc/meminfo", "MemTotal:  8388608 kB\nMemFree: 1 kB\n");

    #[test]
    fn without_a_cgroup_limit_the_machines_memory_is_used() {
        let groups = ("proc/self/cgroup", "0::/a/b\n");
        let none = ("sys/fs/cgroup/a/b/memory.max", "max\n");
        assert_eq!(detect(fake_root(&[MACHINE, groups, none]).path()), 8 << 30);
        assert_eq!(detect(fake_root(&[MACHINE]).path()), 8 << 30);
        assert_eq!(detect(fake_root(&[]).path()), FALLBACK_BYTES);
    }

    #[test]
    fn the_smallest_limit_of_all_ancestor_cgroups_applies() {
        let groups = ("proc/self/cgroup", "0::/a/b\n");
        let own = ("sys/fs/cgroup/a/b/memory.max", "2000000\n");
        let outer = ("sys/fs/cgroup/a/memory.max", "1000000\n");
        assert_eq!(detect(fake_root(&[MACHINE, groups, own, outer]).path()), 1_000_000);
    }

    #[test]
    fn cgroup_v1_uses_the_memory_hierarchy() {
        let groups = ("proc/self/cgroup", "3:cpu,cpuacct:/x\n2:memory:/a\n0::/\n");
        let own = ("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "314572800\n");
        let top = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(detect(fake_root(&[MACHINE, groups, own, top]).path()), 300 << 20);
    }

    #[test]
    fn in_a_container_the_limit_is_at_the_hierarchy_root() {
        let groups = ("proc/self/cgroup", "2:memory:/docker/0123\n");
        let top = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "314572800\n");
        assert_eq!(detect(fake_root(&[MACHINE, groups, top]).path()), 300 << 20);
    }
}
