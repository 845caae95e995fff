//! The unit in which a disk writes. Frames begin at multiples of this unit, so that the write of one frame cannot
//! damage another.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Dev, major, minor};

use super::frame::{BLOCK_BYTES_MAX, BLOCK_BYTES_MIN};

/// The size if the device reports none. Few disks have larger blocks.
pub(crate) const BLOCK_BYTES_DEFAULT: usize = 4096;

/// The size to use if the device reports `device_bytes`.
pub(crate) fn size_bytes(device_bytes: Option<usize>) -> usize {
    match device_bytes {
        Some(bytes) if bytes.is_power_of_two() && bytes <= BLOCK_BYTES_MAX => bytes.max(BLOCK_BYTES_MIN),
        _ => BLOCK_BYTES_DEFAULT,
    }
}

/// The physical block of the device with this directory, in bytes. `None` if there is no such number, as for a file
/// system on several devices or on none, and on other systems than Linux.
pub(crate) fn physical_block_bytes(dir: &Path) -> Option<usize> {
    let device = fs::metadata(dir).ok()?.dev() as Dev;
    let device = Path::new("/sys/dev/block").join(format!("{}:{}", major(device), minor(device)));
    block_bytes_of(&device)
}

/// The number that the device reports. For a partition, it is the one of its disk.
fn block_bytes_of(device: &Path) -> Option<usize> {
    let read = |path: PathBuf| fs::read_to_string(path).ok()?.trim().parse().ok();
    let of = |device: &Path| read(device.join("queue/physical_block_size"));
    of(device).or_else(|| of(fs::canonicalize(device).ok()?.parent()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_the_block_or_the_usual_one() {
        let cases = [
            (None, 4096),
            (Some(512), 512),
            (Some(4096), 4096),
            (Some(16384), 16384),
            (Some(65536), 65536),
            // No disk should report these sizes.
            (Some(0), 4096),
            (Some(1), 512),
            (Some(1000), 4096),
            (Some(1 << 30), 4096),
        ];
        for (device_bytes, expected) in cases {
            assert_eq!(size_bytes(device_bytes), expected, "{device_bytes:?}");
        }
    }

    #[test]
    fn a_partition_has_the_block_of_its_disk() {
        let dir = tempfile::tempdir().unwrap();
        let disk = dir.path().join("block/sda");
        fs::create_dir_all(disk.join("queue")).unwrap();
        fs::create_dir(disk.join("sda1")).unwrap();
        fs::write(disk.join("queue/physical_block_size"), "512\n").unwrap();
        for (device, target) in [("8:0", disk.clone()), ("8:1", disk.join("sda1"))] {
            let link = dir.path().join(device);
            std::os::unix::fs::symlink(target, &link).unwrap();
            assert_eq!(block_bytes_of(&link), Some(512), "{device}");
        }
        assert_eq!(block_bytes_of(&dir.path().join("none")), None);
    }
}
