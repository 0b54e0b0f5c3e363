//! Tests of the memory limit of a container or machine.

use std::path::Path;

use super::limit;

fn limit_with(files: &[(&str, &str)]) -> u64 {
    let machine = ("/proc/meminfo", "MemTotal:       16384000 kB\nMemFree:         1000 kB\n");
    limit(&|path| {
        files.iter().chain([&machine]).find(|(name, _)| Path::new(name) == path).map(|(_, text)| (*text).to_owned())
    })
}

#[test]
fn physical_memory_is_the_limit_without_cgroups() {
    assert_eq!(limit_with(&[]), 16_384_000 * 1024);
    assert_eq!(
        limit_with(&[("/proc/self/cgroup", "0::/\n"), ("/sys/fs/cgroup/memory.max", "max\n")]),
        16_384_000 * 1024
    );
}

#[test]
fn lowest_limit_of_a_cgroup_and_its_ancestors_applies() {
    let files = [
        ("/proc/self/cgroup", "0::/a.slice/b.scope\n"),
        ("/sys/fs/cgroup/a.slice/b.scope/memory.max", "max\n"),
        ("/sys/fs/cgroup/a.slice/memory.max", "2147483648\n"),
    ];
    assert_eq!(limit_with(&files), 2_147_483_648);
}

#[test]
fn container_cgroup_is_found_at_the_root() {
    let files = [
        ("/proc/self/cgroup", "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n"),
        ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912\n"),
    ];
    assert_eq!(limit_with(&files), 536_870_912);
    let none = [files[0], ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n")];
    assert_eq!(limit_with(&none), 16_384_000 * 1024);
}
