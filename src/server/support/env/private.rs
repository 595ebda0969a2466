//! Files and directories that only their owner can read. They hold events and the tokens of
//! bridges.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The permission bits of the group and of other users.
pub const OTHERS: u32 = 0o077;
/// Marks a directory that many users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Creates a directory with mode 0700 unless it exists. Missing parents get the default mode.
pub fn create_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Options to open a file for writing, and to create it with mode 0600 unless it exists.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create(true).truncate(false).mode(0o600);
    options
}

/// Removes the group's and other users' access to a directory. Returns whether they had any.
///
/// # Errors
/// Fails on a system error, or if the directory is shared between users; it is then unchanged.
pub fn restrict(dir: &Path) -> io::Result<bool> {
    let mode = fs::metadata(dir)?.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(false);
    }
    if mode & STICKY != 0 {
        return Err(io::Error::other("it is shared between users (its sticky bit is set)"));
    }
    fs::set_permissions(dir, Permissions::from_mode(mode & !OTHERS)).map(|()| true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_restricted_unless_it_is_shared() {
        let dir = tempfile::tempdir().unwrap();
        for (before, changed, after) in [
            (0o755, Some(true), 0o700),
            (0o770, Some(true), 0o700),
            (0o700, Some(false), 0o700),
            (0o1777, None, 0o1777),
        ] {
            fs::set_permissions(dir.path(), Permissions::from_mode(before)).unwrap();
            assert_eq!(restrict(dir.path()).ok(), changed, "{before:o}");
            assert_eq!(fs::metadata(dir.path()).unwrap().permissions().mode() & 0o7777, after);
        }
    }
}
