//! Config providers (KIP-297): `${file:path:key}`, `${env:NAME}` and `${dir:path:file}`.
//!
//! References can be anywhere in a value and do not require `config.providers`. The result is not resolved again.
//! `config.providers.NAME.class` gives one of the three another name, and `config.providers.NAME.param.*` limits what it
//! may read.

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};

use ottla_text::properties;
use regex::Regex;

use super::SystemProperties;

/// The beginning of the keys that declare providers.
pub(super) const PREFIX: &str = "config.providers.";
/// The system property with the classes that may be used.
const ALLOWED_CLASSES: &str = "org.apache.kafka.automatic.config.providers";
const ENV: &str = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
const FILE: &str = "org.apache.kafka.common.config.provider.FileConfigProvider";
const DIRECTORY: &str = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
/// Strimzi's predecessor of Apache Kafka's class.
const STRIMZI_ENV: &str = "io.strimzi.kafka.EnvVarConfigProvider";

/// Access to the environment and to files.
pub struct Lookup<'a> {
    /// Returns an environment variable.
    pub env: &'a dyn Fn(&str) -> Option<String>,
    /// Reads a file.
    pub read: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
}

/// Replaces the references to `file`, `env` and `dir` in `text`. Fails if one cannot be resolved.
pub fn resolve(text: &str, lookup: &Lookup<'_>) -> Result<String, String> {
    Providers::default().resolve(text, lookup, false)
}

/// The providers of a configuration, by name.
#[derive(Debug)]
pub struct Providers {
    named: BTreeMap<String, Provider>,
    /// The value of the system property that limits the classes.
    allowed_classes: Option<String>,
}

#[derive(Debug, Default)]
struct Provider {
    class: String,
    /// `allowed.paths`; empty for all.
    paths: Vec<PathBuf>,
    /// `allowlist.pattern`.
    variables: Option<Regex>,
}

impl Default for Providers {
    fn default() -> Self {
        let built_in = [
            ("env", ENV),
            ("file", FILE),
            ("dir", DIRECTORY),
            ("directory", DIRECTORY),
        ];
        let named = built_in.map(|(name, class)| {
            let class = class.to_owned();
            (
                name.to_owned(),
                Provider {
                    class,
                    ..Provider::default()
                },
            )
        });
        Self {
            named: named.into_iter().collect::<BTreeMap<_, _>>(),
            allowed_classes: None,
        }
    }
}

impl Providers {
    /// The providers that the keys in `texts` declare, and for each key that cannot be applied the reason.
    pub fn new<'a>(
        texts: &BTreeMap<&'a str, &str>,
        properties: &SystemProperties,
    ) -> (Self, BTreeMap<&'a str, String>) {
        let mut providers = Self {
            allowed_classes: properties.get(ALLOWED_CLASSES).map(str::to_owned),
            ..Self::default()
        };
        let own = texts
            .iter()
            .filter_map(|(key, text)| Some((*key, key.strip_prefix(PREFIX)?, text.trim())));
        let (classes, parameters): (Vec<_>, Vec<_>) =
            own.partition(|(_, rest, _)| rest.ends_with(".class") && !rest.contains(".param."));
        for (_, rest, class) in classes {
            let name = rest.strip_suffix(".class").unwrap_or(rest);
            class.clone_into(&mut providers.named.entry(name.to_owned()).or_default().class);
        }
        let faults = parameters.into_iter();
        let faults =
            faults.filter_map(|(key, rest, text)| Some((key, providers.limit(rest, text).err()?)));
        let faults = faults.collect::<BTreeMap<_, _>>();
        (providers, faults)
    }

    /// Applies `NAME.param.PARAMETER`.
    fn limit(&mut self, key: &str, text: &str) -> Result<(), String> {
        let (name, parameter) = (key.split_once(".param.")).ok_or_else(|| {
            format!("the keys of a provider are {PREFIX}NAME.class and {PREFIX}NAME.param.*")
        })?;
        let provider = self.named.get_mut(name);
        let provider = provider.ok_or_else(|| format!("{PREFIX}{name}.class is not set"))?;
        match (provider.class.as_str(), parameter) {
            (ENV | STRIMZI_ENV, "allowlist.pattern") => {
                // It matches whole names, and must be valid without the brackets.
                let pattern = Regex::new(text).and_then(|_| Regex::new(&format!("^(?:{text})$")));
                let invalid = "this regular expression is invalid or not supported";
                provider.variables = Some(pattern.map_err(|_| invalid)?);
            }
            (FILE | DIRECTORY, "allowed.paths") => {
                let paths = text
                    .split(',')
                    .map(str::trim)
                    .filter(|path| !path.is_empty());
                provider.paths = paths.map(PathBuf::from).collect();
                if let Some(path) = provider.paths.iter().find(|path| !path.is_absolute()) {
                    return Err(format!("Path {} is not absolute", path.display()));
                }
            }
            (ENV | STRIMZI_ENV, _) => {
                return Err("the parameter of this provider is allowlist.pattern".to_owned());
            }
            (FILE | DIRECTORY, _) => {
                return Err("the parameter of this provider is allowed.paths".to_owned());
            }
            // Another class only matters once a value refers to it.
            _ => {}
        }
        Ok(())
    }

    /// Replaces the references in `text`. Of a secret, errors quote only references to providers that exist: anything
    /// else may be a part of the secret.
    pub fn resolve(
        &self,
        text: &str,
        lookup: &Lookup<'_>,
        is_secret: bool,
    ) -> Result<String, String> {
        let mut resolved = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(start) = rest.find("${") {
            let Some(length) = rest[start..].find('}') else {
                break;
            };
            let reference = &rest[start + 2..start + length];
            resolved.push_str(&rest[..start]);
            match reference.split_once(':') {
                Some((name, what)) => {
                    resolved.push_str(&self.get(name, is_secret)?.look_up(what, lookup)?)
                }
                None => resolved.push_str(&rest[start..=start + length]),
            }
            rest = &rest[start + length + 1..];
        }
        resolved.push_str(rest);
        Ok(resolved)
    }

    fn get(&self, name: &str, is_secret: bool) -> Result<&Provider, String> {
        let shown = if is_secret { "in ${NAME:...}" } else { name };
        let provider = self.named.get(name);
        let provider = provider
            .ok_or_else(|| format!("unknown config provider {shown}; use file, env or dir"))?;
        let class = provider.class.as_str();
        match &self.allowed_classes {
            Some(allowed) if allowed.split(',').all(|one| one.trim() != class) => {
                Err(format!("{class} is not allowed by -D{ALLOWED_CLASSES}"))
            }
            _ => Ok(provider),
        }
    }
}

impl Provider {
    fn look_up(&self, what: &str, lookup: &Lookup<'_>) -> Result<String, String> {
        let (path, key) = what.split_once(':').unwrap_or(("", what));
        match self.class.as_str() {
            ENV | STRIMZI_ENV
                if self
                    .variables
                    .as_ref()
                    .is_some_and(|allowed| !allowed.is_match(key)) =>
            {
                Err(format!(
                    "environment variable {key} does not match the provider's allowlist.pattern"
                ))
            }
            ENV | STRIMZI_ENV => {
                (lookup.env)(key).ok_or_else(|| format!("environment variable {key} is not set"))
            }
            FILE | DIRECTORY if !self.allows(Path::new(path)) => {
                Err(format!("{path} is not within the provider's allowed.paths"))
            }
            FILE => {
                let entries = properties::parse(&read(Path::new(path), lookup)?)
                    .map_err(|error| format!("{path}: {error}"))?;
                let entry = entries.into_iter().rfind(|entry| entry.key == key);
                entry
                    .map(|entry| entry.value)
                    .ok_or_else(|| format!("{path} has no key {key}"))
            }
            DIRECTORY => {
                if key.contains('/') || key == ".." {
                    return Err(format!("{key} must be a file in {path}"));
                }
                let bytes = read(&Path::new(path).join(key), lookup)?;
                let text = ottla_text::decode(&bytes).strict();
                text.map(String::from)
                    .map_err(|error| format!("{path}/{key}: {error}"))
            }
            class => Err(format!(
                "the config provider {class} is a Java class, which cannot run here: mount the secret, and use file, env or dir"
            )),
        }
    }

    /// As in Apache Kafka, symbolic links are followed first.
    fn allows(&self, path: &Path) -> bool {
        let real = |path: &Path| std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let is_within = |allowed: &PathBuf| {
            let path = real(path);
            path.starts_with(real(allowed))
                && path.components().all(|part| part != Component::ParentDir)
        };
        self.paths.is_empty() || self.paths.iter().any(is_within)
    }
}

fn read(path: &Path, lookup: &Lookup<'_>) -> Result<Vec<u8>, String> {
    (lookup.read)(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn providers_have_names_and_limits_of_their_own() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| format!("{}/{name}", root.path().display());
        for dir in ["in", "inner"] {
            std::fs::create_dir(path(dir)).unwrap();
            std::fs::write(path(&format!("{dir}/f")), "k=v").unwrap();
        }
        std::os::unix::fs::symlink(path("inner"), path("in/link")).unwrap();
        let allowed = format!("/nowhere,{}", path("in"));
        let texts = BTreeMap::from([
            ("config.providers.e.class", ENV),
            ("config.providers.e.param.allowlist.pattern", "A.|B"),
            ("config.providers.f.class", FILE),
            ("config.providers.f.param.allowed.paths", &allowed),
            ("config.providers.dir.param.allowed.paths", &allowed),
            ("config.providers.file.class", "org.example.Vault"),
            ("config.providers.file.param.address", "x"),
        ]);
        let (providers, faults) = Providers::new(&texts, &SystemProperties::default());
        assert_eq!(faults, BTreeMap::new());
        let lookup = Lookup {
            env: &|name| Some(name.to_lowercase()),
            read: &|path| std::fs::read(path),
        };
        for (reference, expected) in [
            ("e:AB".to_owned(), Ok("ab")),
            ("e:ABC".to_owned(), Err("allowlist.pattern")),
            (format!("f:{}:k", path("in/f")), Ok("v")),
            (format!("dir:{}:f", path("in")), Ok("k=v")),
            (format!("f:{}:k", path("inner/f")), Err("allowed.paths")),
            (
                format!("f:{}:k", path("in/../inner/f")),
                Err("allowed.paths"),
            ),
            (format!("dir:{}:f", path("in/link")), Err("allowed.paths")),
            (format!("file:{}:k", path("in/f")), Err("org.example.Vault")),
            ("hunter2:a".to_owned(), Err("provider in ${NAME:...};")),
        ] {
            match (
                providers.resolve(&format!("${{{reference}}}"), &lookup, true),
                expected,
            ) {
                (Ok(text), Ok(expected)) => assert_eq!(text, expected),
                (Err(error), Err(words)) => assert!(error.contains(words), "{error}"),
                (found, _) => panic!("{reference}: {found:?}"),
            }
        }
    }

    #[test]
    fn references_are_replaced_anywhere_in_a_value() {
        let lookup = Lookup {
            env: &|name| (name == "X").then(|| "from env ${env:X}".into()),
            read: &|path| match path.to_str() {
                Some("/secrets") => Ok(b"a=1\nb=2\nb=3".to_vec()),
                Some("/run/token") => Ok(b"t0ken".to_vec()),
                _ => Err(io::ErrorKind::NotFound.into()),
            },
        };
        let table = [
            ("plain", Ok("plain")),
            ("${env:X}", Ok("from env ${env:X}")),
            ("<${file:/secrets:b}${dir:/run:token}>", Ok("<3t0ken>")),
            ("${none}", Ok("${none}")),
            ("$ {x:y} ${", Ok("$ {x:y} ${")),
            ("${env:Y}", Err("environment variable Y is not set")),
            ("${file:/secrets:c}", Err("/secrets has no key c")),
            (
                "${dir:/run:../token}",
                Err("../token must be a file in /run"),
            ),
            (
                "${vault:a:b}",
                Err("unknown config provider vault; use file, env or dir"),
            ),
        ];
        for (text, expected) in table {
            assert_eq!(
                resolve(text, &lookup),
                expected.map(str::to_owned).map_err(str::to_owned),
                "{text}"
            );
        }
        assert!(
            resolve("${file:/nowhere:a}", &lookup)
                .unwrap_err()
                .starts_with("cannot read /nowhere")
        );
    }
}
