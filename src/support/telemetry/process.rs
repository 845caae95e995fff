//! The resources that the process uses.

use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

use super::measure::Measure;
use super::metrics;

/// The metrics of the process. Figures that the system does not report are absent.
pub(super) fn measures() -> Vec<Measure> {
    let (Ok(mut system), Ok(own)) = (System::new(), sysinfo::get_current_pid()) else { return Vec::new() };
    let wanted = ProcessRefreshKind::nothing().with_memory().with_cpu().without_tasks();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[own]), false, wanted);
    let Some(own) = system.process(own) else { return Vec::new() };
    let files = [(&metrics::PROCESS_OPEN_FDS, own.open_files()), (&metrics::PROCESS_MAX_FDS, own.open_files_limit())];
    let files = files.into_iter().filter_map(|(metric, files)| Some(Measure::new(metric, files?)));
    let others = [
        Measure::new(&metrics::PROCESS_START_TIME, own.start_time()),
        Measure::new(&metrics::PROCESS_CPU, own.accumulated_cpu_time() as f64 / 1000.0),
        Measure::new(&metrics::PROCESS_RESIDENT_MEMORY_BYTES, own.memory()),
        Measure::new(&metrics::PROCESS_VIRTUAL_MEMORY_BYTES, own.virtual_memory()),
    ];
    others.into_iter().chain(files).collect()
}

/// The memory and the load of the machine.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Machine {
    pub(crate) memory_bytes: u64,
    /// The used memory, in bytes.
    pub(crate) used_bytes: u64,
    /// The load averages of the last 1, 5 and 15 minutes.
    pub(crate) load: [f64; 3],
}

impl Machine {
    /// The current figures. Those that the system does not report are 0.
    pub(crate) fn look() -> Self {
        let load = System::load_average().map(|load| [load.one, load.five, load.fifteen]).unwrap_or_default();
        let Ok(mut system) = System::new() else { return Self { load, ..Self::default() } };
        system.refresh_memory();
        Self { memory_bytes: system.total_memory(), used_bytes: system.used_memory(), load }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::telemetry::measure::Value;

    #[test]
    fn the_system_tells_what_this_process_takes() {
        let measures = measures();
        assert_eq!(measures.len(), 6);
        for Measure { metric, value, .. } in measures {
            assert!(!matches!(value, Value::Number(0)), "{}", metric.name);
        }
        let Machine { memory_bytes, used_bytes, .. } = Machine::look();
        assert!(0 < used_bytes && used_bytes < memory_bytes);
    }
}
