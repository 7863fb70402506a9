//! Checks before the broker starts: volatile file systems, nearly full disks, and container volumes that are not used or
//! cannot be written.

mod systemd;

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ottla_config::{BrokerConfig, Origin, key_name};
use ottla_storage::log_dir::LOCK_FILE;
use ottla_storage::platform::FileSystem as Kind;
use ottla_storage::{meta_properties, platform};
use ottla_tiering::settings::Location;
use rustix::fs::{Access, StatVfsMountFlags, access, statvfs};
use rustix::process::{getegid, geteuid};

/// The file system of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileSystem {
    kind: Kind,
    free: u64,
    total: u64,
}

/// Warnings about a data directory, which may not exist yet.
pub(crate) fn warnings(dir: &Path) -> Vec<String> {
    let Some(existing) = existing_part(dir).filter(|it| it.is_dir()) else {
        return Vec::new();
    };
    let Ok(space) = statvfs(&existing) else {
        return Vec::new();
    };
    let fs = FileSystem {
        kind: File::open(existing).map_or(Kind::Other, |dir| platform::current().file_system(&dir)),
        free: space.f_bavail.saturating_mul(space.f_frsize),
        total: space.f_blocks.saturating_mul(space.f_frsize),
    };
    file_system_warnings(dir, fs)
}

fn file_system_warnings(dir: &Path, fs: FileSystem) -> Vec<String> {
    let dir = dir.display();
    let mut lines = Vec::new();
    match fs.kind {
        Kind::Memory => lines.push(format!("{dir} is on tmpfs: all data is lost at a reboot")),
        Kind::Overlay => {
            lines.push(format!("{dir} is in the container's writable layer (overlayfs): all data is lost when the container is removed; mount a volume"));
        }
        Kind::Nfs => lines.push(format!(
            "{dir} is on NFS: file locks and fsync depend on the NFS server"
        )),
        _ => {}
    }
    if fs.total > 0 && fs.free < fs.total / 20 {
        lines.push(format!(
            "{dir} has {} MiB of free space, less than 5 % of its file system",
            fs.free >> 20
        ));
    }
    lines
}

/// The directories in which a node keeps data, with that of a remote tier.
pub(crate) fn written_dirs(config: &BrokerConfig) -> BTreeSet<PathBuf> {
    let mut dirs = BTreeSet::from_iter(config.log_dirs());
    dirs.insert(config.metadata_log_dir());
    if let Some(Location::Directory(tier)) = config.remote_storage().map(|it| &it.storage.location)
    {
        dirs.insert(tier.clone());
    }
    dirs
}

/// `dir` without links, or else the closest of its parents that exists.
fn existing_part(dir: &Path) -> Option<PathBuf> {
    let dir = std::path::absolute(dir).ok()?;
    dir.ancestors().find_map(|path| path.canonicalize().ok())
}

/// A warning if `dir`, which may not exist yet, is read-only for this process.
pub(crate) fn read_only_warning(dir: &Path) -> Option<String> {
    let flags = statvfs(existing_part(dir)?).ok()?.f_flag;
    if !flags.contains(StatVfsMountFlags::RDONLY) {
        return None;
    }
    let advice = || {
        format!(
            "{} is mounted read-only: mount a writable volume there",
            dir.display()
        )
    };
    Some(systemd::read_only_advice(dir).unwrap_or_else(advice))
}

/// Refuses a directory that systemd deletes whenever our service stops, because its unit has `PrivateTmp=true`.
pub(crate) fn check_private_tmp(dir: &Path) -> Result<(), String> {
    if existing_part(dir).is_some_and(|dir| systemd::is_private_tmp(&dir)) {
        return Err(format!(
            "systemd would delete {} each time that this service stops: choose a directory outside of /tmp and /var/tmp",
            dir.display()
        ));
    }
    Ok(())
}

/// What to do if this process cannot write to the data directory `dir`, which may not exist yet.
pub(crate) fn access_advice(dir: &Path) -> Option<String> {
    if let Some(advice) = read_only_warning(dir) {
        return Some(advice);
    }
    let lock = std::path::absolute(dir).ok()?.join(LOCK_FILE);
    let existing = lock.ancestors().filter(|path| path.exists());
    // The files of a directory that everybody can write may still be those of another user.
    let mut nearest = existing.take(if lock.exists() { 2 } else { 1 });
    let path = nearest.find(|it| access(*it, Access::WRITE_OK).is_err())?;
    let shown = if path == lock { dir } else { path }.display();
    let owner = path.metadata().ok()?;
    let (owner, group) = (owner.uid(), owner.gid());
    let (user, own_group) = (geteuid().as_raw(), getegid().as_raw());
    Some(format!(
        "The broker runs as user {user}, but {shown} belongs to user {owner}: run `chown -R {user}:{own_group}` on the data \
         directory or its volume. A container can instead run as that owner, in Compose with `user: \"{owner}:{group}\"`, and \
         a pod can have `fsGroup: {own_group}`"
    ))
}

/// Refuses to create a new cluster elsewhere while the default data directory of the container image holds one: a
/// configuration file that is mounted into the container later, or `KAFKA_CFG_LOG_DIRS`, would make its topics
/// disappear.
pub(crate) fn check_image_data(config: &BrokerConfig) -> Result<(), String> {
    match std::env::var_os("OTTLA_DEFAULT_LOG_DIR") {
        Some(default) => check_default_dir(config, Path::new(&default)),
        None => Ok(()),
    }
}

fn check_default_dir(config: &BrokerConfig, default: &Path) -> Result<(), String> {
    let set = config
        .setting(key_name!("log.dirs"))
        .or_else(|| config.setting(key_name!("log.dir")));
    let origin = match set.map(|setting| &setting.origin) {
        Some(origin @ Origin::File { .. }) => origin,
        Some(origin @ Origin::Environment(name)) if name.starts_with("KAFKA_CFG_") => origin,
        _ => return Ok(()),
    };
    let is_formatted = |dir: &Path| dir.join(meta_properties::FILE_NAME).is_file();
    let dirs = config.log_dirs();
    if !is_formatted(default) || dirs.iter().any(|dir| is_formatted(dir)) {
        return Ok(());
    }
    let (new, default) = (dirs[0].display(), default.display());
    Err(format!(
        "{origin} sets the data directory to {new}, which is empty, but {default} holds a broker's data: set \
         log.dirs={default} to keep using that data, or remove it to create a new cluster"
    ))
}

/// Whether `dir` is on another file system than its parent.
pub(crate) fn is_mount_point(dir: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|it| it.dev());
    device(dir).is_some_and(|own| dir.parent().and_then(device) != Some(own))
}

/// A warning if a volume is mounted where Bitnami's image keeps its data, but this image keeps its data elsewhere.
pub(crate) fn unused_volume(config: &BrokerConfig, volume: &Path) -> Option<String> {
    let is_used = config.log_dirs().iter().any(|dir| dir.starts_with(volume));
    let default = config.setting(key_name!("log.dir"))?;
    let is_default = matches!(default.origin, Origin::Image(_))
        && config.setting(key_name!("log.dirs")).is_none();
    (is_default && !is_used && volume.is_dir()).then(|| {
        format!(
            "the volume at {} is not used: the data directory is {}, mount the volume there",
            volume.display(),
            default.value
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::load::{Input, load};

    fn config(file: &str, variables: &[(&str, &Path)]) -> BrokerConfig {
        let pair = |(name, path): &(&str, &Path)| ((*name).to_owned(), path.display().to_string());
        let input = Input {
            file: Some(("server.properties".into(), file.as_bytes().to_vec())),
            environment: variables.iter().map(pair).collect(),
            ..Input::default()
        };
        load(&input).1.unwrap()
    }

    #[test]
    fn new_data_dir_is_refused_while_the_default_one_holds_data() {
        let dir = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| dir.path().join(name));
        let check = |config: BrokerConfig| check_default_dir(&config, &old);
        let by_file = || config(&format!("log.dirs={}", new.display()), &[]);
        let by_variable = |name| config("", &[(name, &new)]);

        assert_eq!(check(by_file()), Ok(()), "nothing is there yet");
        std::fs::create_dir_all(&old).unwrap();
        std::fs::write(old.join(meta_properties::FILE_NAME), "").unwrap();
        let error = check(by_file()).unwrap_err();
        let advice = format!("set log.dirs={}", old.display());
        assert!(error.starts_with("server.properties:1 sets") && error.contains(&advice));
        assert!(check(by_variable("KAFKA_CFG_LOG_DIRS")).is_err());
        assert_eq!(
            check(by_variable("KAFKA_LOG_DIRS")),
            Ok(()),
            "set explicitly for this image"
        );
        assert_eq!(check(by_variable("OTTLA_DEFAULT_LOG_DIR")), Ok(()));
        std::fs::create_dir_all(&new).unwrap();
        std::fs::write(new.join(meta_properties::FILE_NAME), "").unwrap();
        assert_eq!(check(by_file()), Ok(()), "both have data");
    }

    #[test]
    fn volume_at_the_path_of_the_bitnami_image_gives_a_warning() {
        let dir = tempfile::tempdir().unwrap();
        let default = ("OTTLA_DEFAULT_LOG_DIR", Path::new("/var/lib/kafka/data"));
        let warning = |file: &str, volume: &Path| unused_volume(&config(file, &[default]), volume);
        let line = warning("", dir.path()).unwrap();
        assert!(
            line.ends_with("the data directory is /var/lib/kafka/data, mount the volume there")
        );
        assert_eq!(warning("log.dirs=/bitnami/kafka/data", dir.path()), None);
        assert_eq!(warning("", &dir.path().join("none")), None);
        assert_eq!(unused_volume(&config("", &[]), dir.path()), None);
    }

    #[test]
    fn volatile_file_systems_and_full_disks_give_warnings() {
        let table = [
            (Kind::Local, 50, 0),
            (Kind::Local, 4, 1),
            (Kind::Memory, 50, 1),
            (Kind::Overlay, 4, 2),
            (Kind::Nfs, 50, 1),
        ];
        for (kind, free, lines) in table {
            let found = file_system_warnings(
                Path::new("d"),
                FileSystem {
                    kind,
                    free: free << 20,
                    total: 100 << 20,
                },
            );
            assert_eq!(found.len(), lines, "{kind:?} {free}: {found:?}");
        }
    }

    #[test]
    fn missing_data_dir_is_checked_by_its_parent() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(
            warnings(&dir.path().join("a/b")).len(),
            warnings(dir.path()).len()
        );
    }
}
