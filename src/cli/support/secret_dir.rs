//! Keeps the directories into which commands write secrets out of git.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// The name of the directory that `apply` and `export` use unless a file names another.
const DEFAULT_NAME: &str = "secrets";

/// Whether a directory is for secrets alone. Any other may have files that belong in git.
pub fn is_for_secrets(directory: &Path) -> bool {
    // An empty path is the working directory.
    let is_unused =
        || directory.read_dir().map_or(!directory.exists(), |mut all| all.next().is_none());
    !directory.as_os_str().is_empty() && (directory.ends_with(DEFAULT_NAME) || is_unused())
}

/// Creates the directory for its owner only, and gives it a `.gitignore` unless it has one.
pub fn create(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    match OpenOptions::new().write(true).create_new(true).open(directory.join(".gitignore")) {
        Ok(mut file) => file.write_all(b"*\n"),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_or_empty_directory_or_one_named_secrets_is_ignored_whole() {
        let base = tempfile::tempdir().unwrap();
        let [new, secrets] = ["tokens/eu", "secrets"].map(|name| base.path().join(name));
        assert!(is_for_secrets(base.path()) && is_for_secrets(&new));
        create(&new).unwrap();
        assert_eq!(std::fs::read_to_string(new.join(".gitignore")).unwrap(), "*\n");
        assert!(!is_for_secrets(base.path()) && !is_for_secrets(Path::new("")));

        std::fs::create_dir(&secrets).unwrap();
        std::fs::write(secrets.join(".gitignore"), "*.token\n").unwrap();
        assert!(is_for_secrets(&secrets));
        create(&secrets).unwrap();
        assert_eq!(std::fs::read_to_string(secrets.join(".gitignore")).unwrap(), "*.token\n");
    }
}
