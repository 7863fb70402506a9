//! Reads the sources of the configuration: file, environment and command line.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use super::{ConfigArgs, container};
pub(super) use ottla_config::input::read_file as read;
use ottla_config::load::{Input, load, load_without_logins};
use ottla_config::report::Report;
use ottla_config::{BrokerConfig, ConfigError, mounts};

/// Searched in this order without `--config`, and then the directories that are mounted for other images.
const DEFAULT_FILES: [&str; 2] = ["server.properties", "/etc/ottla/server.properties"];

/// A configuration, the report on its keys, and the file it came from.
pub struct LoadedConfig {
    pub file: Option<PathBuf>,
    pub report: Report,
    pub config: Result<BrokerConfig, ConfigError>,
}

/// Reads the given or default file, the environment and the overrides.
pub fn from_args(args: &ConfigArgs) -> Result<LoadedConfig, String> {
    let variables = environment();
    let file = (args.config.clone()).or_else(|| default_file(Path::new(""), &variables));
    from_file(file, variables, args.overrides.clone(), args.strict)
}

/// As [`from_args`], but without the SASL logins, whose JAAS file is often given only when the node starts.
pub fn for_format(args: &ConfigArgs) -> Result<LoadedConfig, String> {
    let variables = environment();
    let file = (args.config.clone()).or_else(|| default_file(Path::new(""), &variables));
    let input = input(
        file.as_deref(),
        variables,
        args.overrides.clone(),
        args.strict,
        &read,
    )?;
    let (report, config) = load_without_logins(&input);
    Ok(LoadedConfig {
        file,
        report,
        config,
    })
}

/// As [`from_args`], for a command that looks at a running node. In a container and without arguments, these are the file,
/// the variables and the overrides with which the container's node was started.
pub(super) fn running_node_config(args: &ConfigArgs) -> Result<LoadedConfig, String> {
    let is_told = args.config.is_some() || !args.overrides.is_empty();
    let Some(node) = (!is_told).then(container::node_process).flatten() else {
        return from_args(args);
    };
    let variables = node.environment.map_or_else(environment, as_text);
    let named = node.args.config.map(|path| node.directory.join(path));
    let file = named.or_else(|| default_file(&node.directory, &variables));
    let read = |path: &Path| read(&node.directory.join(path));
    from_sources(file, variables, node.args.overrides, args.strict, &read)
}

/// The properties file of a process that is told none, and has this working directory.
fn default_file(directory: &Path, variables: &[(String, String)]) -> Option<PathBuf> {
    let of_bitnami = mounts::bitnami_path(&|name| {
        let found = variables.iter().find(|(it, _)| it == name);
        found.map(|(_, value)| value.clone())
    });
    let mut own = DEFAULT_FILES.iter().map(|name| directory.join(name));
    let mut dirs = [mounts::OF_APACHE, &of_bitnami].into_iter();
    own.find(|path| path.is_file())
        .or_else(|| dirs.find_map(|dir| mounted_file(Path::new(dir))))
}

/// The configuration, for a command that can do without one.
pub(super) fn if_valid(args: &ConfigArgs) -> Option<BrokerConfig> {
    from_args(args).ok()?.config.ok()
}

/// The properties file in a mounted directory, unless there certainly is none. One that cannot be read must stop the
/// start, because the defaults let everybody in.
fn mounted_file(dir: &Path) -> Option<PathBuf> {
    let path = dir.join("server.properties");
    let is_absent =
        (path.symlink_metadata()).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    (dir.is_dir() && !is_absent).then_some(path)
}

/// Reads the sources for an ephemeral broker with its data in `dir`: default files and the defaults of an image do not
/// count. `defaults` are `OTTLA_DEFAULT_*` variables that take their place.
pub fn for_ephemeral(
    args: &ConfigArgs,
    defaults: Vec<(String, String)>,
    dir: &Path,
) -> Result<LoadedConfig, String> {
    let is_default = |name: &str| name.starts_with("OTTLA_DEFAULT_");
    let variables = environment()
        .into_iter()
        .filter(|(name, _)| !is_default(name));
    // Nothing about this broker is remembered outside its directory.
    let state = ("XDG_STATE_HOME".to_owned(), dir.display().to_string());
    let dirs = ["log.dirs", "metadata.log.dir"].map(|key| format!("{key}={}", dir.display()));
    from_file(
        args.config.clone(),
        [state]
            .into_iter()
            .chain(variables)
            .chain(defaults)
            .collect(),
        args.overrides.iter().cloned().chain(dirs).collect(),
        args.strict,
    )
}

/// Reads only the file, what its values refer to, and the options for the JVM, which can name its JAAS file.
pub(super) fn only_file(
    file: PathBuf,
    overrides: Vec<String>,
    strict: bool,
) -> Result<LoadedConfig, String> {
    let is_setting = |name: &str| {
        name == "CLUSTER_ID"
            || (name.starts_with("KAFKA_") && !name.ends_with("_OPTS"))
            || name.starts_with("OTTLA_DEFAULT_")
    };
    let not_kafka = environment()
        .into_iter()
        .filter(|(name, _)| !is_setting(name))
        .collect();
    from_file(Some(file), not_kafka, overrides, strict)
}

fn from_file(
    file: Option<PathBuf>,
    environment: Vec<(String, String)>,
    overrides: Vec<String>,
    strict: bool,
) -> Result<LoadedConfig, String> {
    from_sources(file, environment, overrides, strict, &read)
}

/// `read` reads the properties file, and the files that its values refer to.
fn from_sources(
    file: Option<PathBuf>,
    environment: Vec<(String, String)>,
    overrides: Vec<String>,
    strict: bool,
    read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
) -> Result<LoadedConfig, String> {
    let (report, config) = load(&input(
        file.as_deref(),
        environment,
        overrides,
        strict,
        read,
    )?);
    Ok(LoadedConfig {
        file,
        report,
        config,
    })
}

fn input<'a>(
    file: Option<&Path>,
    environment: Vec<(String, String)>,
    overrides: Vec<String>,
    strict: bool,
    read: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
) -> Result<Input<'a>, String> {
    let contents = file.map(|path| match read(path) {
        Ok(bytes) => Ok((path.to_owned(), bytes)),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    });
    Ok(Input {
        file: contents.transpose()?,
        environment,
        overrides,
        strict,
        read,
    })
}

fn environment() -> Vec<(String, String)> {
    as_text(std::env::vars_os().collect())
}

/// A value that is not valid UTF-8 is read as ISO-8859-1.
fn as_text(variables: Vec<(OsString, OsString)>) -> Vec<(String, String)> {
    let text = |(name, value): (OsString, OsString)| {
        let latin1 = |value: OsString| {
            value
                .as_encoded_bytes()
                .iter()
                .copied()
                .map(char::from)
                .collect()
        };
        Some((
            name.into_string().ok()?,
            value.into_string().unwrap_or_else(latin1),
        ))
    };
    variables.into_iter().filter_map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mounted_file_that_cannot_be_read_is_not_passed_over() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        let is_refused = || {
            let loaded = from_file(mounted_file(dir.path()), Vec::new(), Vec::new(), false);
            loaded.is_err_and(|error| error.contains("server.properties"))
        };
        assert_eq!(mounted_file(&dir.path().join("absent")), None);
        assert_eq!(mounted_file(dir.path()), None);
        // Docker mounts a directory in place of a file that the host lacks.
        std::fs::create_dir(&path).unwrap();
        assert!(is_refused());
        std::fs::remove_dir(&path).unwrap();
        std::os::unix::fs::symlink("elsewhere", &path).unwrap();
        assert!(is_refused());
        std::fs::write(dir.path().join("elsewhere"), "").unwrap();
        assert!(!is_refused());
        assert_eq!(mounted_file(dir.path()), Some(path));
    }
}
