//! How the unit of the Debian package restricts the directories of the service.

use std::path::Path;

/// What to do about the read-only directory `dir`, if this process is a service.
pub(super) fn read_only_advice(dir: &Path) -> Option<String> {
    // systemd sets this variable for its services.
    std::env::var_os("INVOCATION_ID")?;
    let shown = dir.display();
    Some(if dir.starts_with("/home") || dir.starts_with("/root") {
        format!(
            "systemd keeps this service out of home directories: choose another place than {shown}"
        )
    } else {
        format!(
            "{shown} is mounted read-only for this service: create the directory for the service's user, run \
             `systemctl edit ottla`, and add ReadWritePaths={shown} under [Service]"
        )
    })
}

/// Whether `dir`, a path without links, is in a directory that `PrivateTmp=true` has created for our service.
pub(super) fn is_private_tmp(dir: &Path) -> bool {
    let mounts = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    is_in_private_tmp(dir, &String::from_utf8_lossy(&mounts))
}

/// Each line of `mounts` has the mounted directory as its fourth field, and the mount point as its fifth.
fn is_in_private_tmp(dir: &Path, mounts: &str) -> bool {
    let above = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        fields
            .next()
            .zip(fields.next())
            .filter(|(_, point)| dir.starts_with(point))
    });
    let closest = above.max_by_key(|(_, point)| point.len());
    closest.is_some_and(|(source, _)| {
        source.contains("/systemd-private-") && source.contains("-ottla.service-")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_private_tmp_of_our_service_is_refused() {
        let mounts = "1 0 8:1 / / ro - ext4 /dev/a rw\n\
            2 1 0:9 / /tmp rw - tmpfs tmpfs rw\n\
            3 2 0:9 /systemd-private-0f-ottla.service-Ab/tmp /tmp rw - tmpfs tmpfs rw\n\
            4 3 8:2 / /tmp/disk rw - ext4 /dev/b rw\n\
            5 1 8:1 /var/tmp/systemd-private-0f-tests.service-Cd/tmp /var/tmp rw - ext4 /dev/a rw\n";
        let dirs = [
            "/tmp",
            "/tmp/logs",
            "/tmp/disk/logs",
            "/tmpfiles",
            "/var/tmp/logs",
        ];
        assert_eq!(
            dirs.map(|dir| is_in_private_tmp(Path::new(dir), mounts)),
            [true, true, false, false, false]
        );
    }
}
