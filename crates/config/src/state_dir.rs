//! Where a node keeps what it must still know when its data directories are missing.

use std::path::{Path, PathBuf, absolute};

use super::input::Input;
use super::{BrokerConfig, Origin};
use crate::key_name;

/// The user's directory for such state, by the XDG Base Directory Specification. A container has none that outlives it.
pub(super) fn user_state_dir(input: &Input<'_>) -> Option<PathBuf> {
    let path = |name| Some(PathBuf::from(input.variable(name)?)).filter(|it| it.is_absolute());
    let base = path("XDG_STATE_HOME").or_else(|| Some(path("HOME")?.join(".local/state")))?;
    let is_container = input.variable("OTTLA_IN_CONTAINER").as_deref() == Some("true");
    (!is_container).then(|| base.join("ottla"))
}

impl BrokerConfig {
    /// `None` also if the data directory is a default, which people delete to start over, or contains this directory.
    pub fn state_dir(&self) -> Option<&Path> {
        let dir = self.supplements.state_dir.as_deref()?;
        let keys = [key_name!("log.dirs"), key_name!("log.dir")];
        let mut settings = keys.iter().filter_map(|key| self.setting(key));
        let is_chosen =
            settings.any(|it| !matches!(it.origin, Origin::Image(_) | Origin::Derived(_)));
        let mut data = self.log_dirs().into_iter().chain([self.metadata_log_dir()]);
        let is_inside = data.any(|it| absolute(it).is_ok_and(|it| dir.starts_with(it)));
        (is_chosen && !is_inside).then_some(dir)
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::loaded;
    use super::*;

    #[test]
    fn only_a_chosen_data_directory_outside_a_container_is_remembered() {
        for (lines, expected) in [
            ("HOME=/h\nlog.dirs=/data", Some("/h/.local/state/ottla")),
            (
                "HOME=/h\nXDG_STATE_HOME=/s\nlog.dir=/data",
                Some("/s/ottla"),
            ),
            (
                "HOME=/h\nXDG_STATE_HOME=\nlog.dirs=/data",
                Some("/h/.local/state/ottla"),
            ),
            ("HOME=/h", None),
            ("log.dirs=/data", None),
            ("HOME=/data\nlog.dirs=/data", None),
            ("HOME=/h\nlog.dirs=/data\nOTTLA_IN_CONTAINER=true", None),
        ] {
            let config = loaded(lines, &[]).unwrap().config;
            assert_eq!(config.state_dir(), expected.map(Path::new), "{lines}");
        }
    }
}
