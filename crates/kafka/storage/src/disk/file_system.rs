//! The sync of a whole file system, where it promises as much as an fsync of each file.

use std::fs::File;
use std::io;

/// Syncs the file system that has this directory. Fails with `Unsupported` where that could hide a failed write.
#[cfg(target_os = "linux")]
pub(super) fn sync(dir: &File) -> io::Result<()> {
    /// Earlier kernels do not report all errors of the file system.
    const KERNEL_MIN: [u32; 2] = [5, 17];
    /// The magic numbers of ext4, XFS and Btrfs. FUSE, for one, reports success without syncing.
    const TRUSTED: [u32; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];

    let system = rustix::system::uname();
    let release = system.release().to_string_lossy();
    let kernel = release.split(|c: char| !c.is_ascii_digit()).take(2).map(|number| number.parse().unwrap_or(0));
    if kernel.lt(KERNEL_MIN) || !TRUSTED.contains(&(rustix::fs::fstatfs(dir)?.f_type as u32)) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(rustix::fs::syncfs(dir)?)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn sync(_dir: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
