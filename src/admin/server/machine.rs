//! What the machine gives to this process: memory and random numbers.

use std::fs;
use std::path::Path;

use sysinfo::{ProcessesToUpdate, System};

use super::error::ServerError;

/// A random number.
pub(super) fn random() -> Result<u128, ServerError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(ServerError::Random)?;
    Ok(u128::from_be_bytes(bytes))
}

/// The memory that this process may use, in bytes. It is the machine's, or the limit of the control group or of
/// `ulimit -d` if that is lower. It is 0 if the system does not tell.
pub(super) fn memory_bytes() -> u64 {
    let Ok(mut system) = System::new() else { return 0 };
    system.refresh_memory();
    let mut limits = vec![system.total_memory()];
    limits.extend(system.cgroup_limits().map(|limits| limits.total_memory));
    limits.extend(rlimit::Resource::DATA.get_soft().ok().filter(|&limit| limit != rlimit::INFINITY));
    if let Ok(own) = sysinfo::get_current_pid() {
        system.refresh_processes(ProcessesToUpdate::Some(&[own]), false);
        limits.extend(system.process(own).and_then(|own| own.cgroup_limits()).map(|limits| limits.total_memory));
    }
    limits.extend(other_cgroup_limits(
        &fs::read_to_string("/proc/self/cgroup").unwrap_or_default(),
        "/sys/fs/cgroup".as_ref(),
    ));
    // A limit of 0 means that the system does not tell it.
    limits.into_iter().filter(|&limit| limit > 0).min().unwrap_or_default()
}

/// The limits that sysinfo does not read: `memory.high` in cgroup v2, and the inherited limit in v1. `groups` is the
/// text of `/proc/self/cgroup`. All ancestors are tried, because a container may see its own group as the root.
fn other_cgroup_limits(groups: &str, mount: &Path) -> Vec<u64> {
    let mut limits = Vec::new();
    for (controllers, group) in groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':')) {
        let (file, label) = match controllers {
            "" => ("memory.high", ""),
            _ if controllers.split(',').any(|name| name == "memory") => ("memory.stat", "hierarchical_memory_limit "),
            _ => continue,
        };
        for ancestor in Path::new(group.trim_start_matches('/')).ancestors() {
            let text = fs::read_to_string(mount.join(controllers).join(ancestor).join(file)).unwrap_or_default();
            limits.extend(text.lines().find_map(|line| line.strip_prefix(label)?.parse::<u64>().ok()));
        }
    }
    limits
}

#[cfg(test)]
#[test]
fn soft_and_inherited_memory_limits_are_found() {
    let mount = tempfile::tempdir().unwrap();
    for (file, text) in [
        ("memory.high", "3000\n"),
        ("a/memory.high", "1000\n"),
        ("a/b/memory.high", "max\n"),
        ("other/memory.high", "5\n"),
        ("memory/memory.stat", "cache 7\nhierarchical_memory_limit 2000\nhierarchical_memsw_limit 9\n"),
    ] {
        let path = mount.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    assert_eq!(other_cgroup_limits("0::/a/b\n", mount.path()), [1000, 3000]);
    assert_eq!(other_cgroup_limits("5:cpu:/other\n4:memory:/ecs/task/container\n", mount.path()), [2000]);
}
