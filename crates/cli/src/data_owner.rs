//! Commands that write files for the broker must run as its user: it cannot open those of others.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ottla_storage::meta_properties;
use rustix::process::geteuid;

use super::exit::Exit;

/// Refuses to go on if `dir` belongs to another user.
pub fn check(dir: &Path) -> Result<(), (Exit, String)> {
    let owner = |path: &Path| std::fs::metadata(path).map(|metadata| metadata.uid());
    // Other users may not even look into a data directory. Its closest parent that they see has the same owner.
    let is_hidden = |path: &&Path| {
        let found = owner(path);
        found.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    };
    let seen = dir.ancestors().find(|path| !is_hidden(path));
    let dir = seen.unwrap_or(dir);
    // The root of a container's volume often belongs to somebody else than the files in it.
    let expected = owner(&dir.join(meta_properties::FILE_NAME)).or_else(|_| owner(dir));
    let expected = expected.map_err(|error| (Exit::Io, format!("{}: {error}", dir.display())))?;
    if geteuid().as_raw() == expected {
        return Ok(());
    }
    let what = format!(
        "{} belongs to another user: run this command as that user, for example with: sudo -u '#{expected}'",
        dir.display()
    );
    Err((Exit::Failure, what))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::chown;

    use super::*;

    #[test]
    fn only_the_owner_of_a_directory_goes_on() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(check(dir.path()), Ok(()));
        // Only root can give a directory away, and everybody else does not own the root directory.
        let other = match chown(dir.path(), Some(1), None) {
            Ok(()) => dir.path(),
            Err(_) => Path::new("/"),
        };
        let (exit, reason) = check(other).unwrap_err();
        assert_eq!(exit, Exit::Failure);
        assert!(reason.contains("sudo -u '#"), "{reason}");
    }
}
