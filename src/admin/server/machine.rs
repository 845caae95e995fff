//! What the machine gives to this process: memory and random numbers.

use sysinfo::{ProcessesToUpdate, System};

use super::error::ServerError;

/// A random number.
///
/// # Errors
/// When the system has none.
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
    // A limit of 0 means that the system does not tell it.
    limits.into_iter().filter(|&limit| limit > 0).min().unwrap_or_default()
}
