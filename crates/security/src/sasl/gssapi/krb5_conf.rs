//! What a service needs of `krb5.conf`: three settings of the section `[libdefaults]`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use ottla_config::SystemProperties;
use ottla_config::input::read_file;
use ottla_text::{EncodingError, check_decoded};

use super::encryption::EncryptionType;

const OF_SYSTEM: &str = "/etc/krb5.conf";
/// The most files that are read, with those that others include.
const MAX_FILES: usize = 100;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Krb5Conf {
    pub(super) default_realm: Option<String>,
    /// By how many seconds clocks may differ.
    pub(super) clock_skew: i64,
    pub(super) permitted: Vec<EncryptionType>,
}

/// A line that counts.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    Include(&'a Path),
    IncludeDir(&'a Path),
    Setting(&'a str, &'a str),
}

impl Line<'_> {
    fn check_decoded(&self) -> Result<(), EncodingError> {
        match self {
            Self::Include(path) | Self::IncludeDir(path) => check_decoded(&path.to_string_lossy()),
            Self::Setting(name, value) => check_decoded(name).and(check_decoded(value)),
        }
    }
}

impl Krb5Conf {
    /// Read the file that Java would read. That of the system may be missing.
    pub(super) fn read(system: &SystemProperties) -> Result<Self, String> {
        let named = system.get("java.security.krb5.conf");
        let path = Path::new(named.unwrap_or(OF_SYSTEM));
        let mut settings = BTreeMap::new();
        if let Some(realm) = system.get("java.security.krb5.realm") {
            settings.insert("default_realm".to_owned(), realm.to_owned());
        }
        if named.is_some() || path.exists() {
            collect(path, &mut settings, &mut 0)?;
        }
        Self::new(&settings).map_err(|reason| format!("{}: {reason}", path.display()))
    }

    pub(super) fn new(settings: &BTreeMap<String, String>) -> Result<Self, String> {
        let skew = settings
            .get("clockskew")
            .map_or(Some(300), |text| seconds(text));
        let permitted = permitted(
            settings
                .get("permitted_enctypes")
                .map_or("DEFAULT", |it| it),
        );
        if permitted.is_empty() {
            return Err("permitted_enctypes has no type with AES".to_owned());
        }
        Ok(Self {
            default_realm: settings.get("default_realm").cloned(),
            clock_skew: skew.ok_or("clockskew must be a number of seconds")?.into(),
            permitted,
        })
    }
}

/// Add the settings of a file and of those that it includes. The first value of a setting applies.
fn collect(
    path: &Path,
    settings: &mut BTreeMap<String, String>,
    count: &mut usize,
) -> Result<(), String> {
    let unreadable = |path: &Path, error| format!("cannot read {}: {error}", path.display());
    *count += 1;
    if *count > MAX_FILES {
        return Err(format!(
            "{} is one of more than {MAX_FILES} included files",
            path.display()
        ));
    }
    let bytes = read_file(path).map_err(|error| unreadable(path, error))?;
    let undecodable = |error: EncodingError| format!("{}: {error}", path.display());
    let text = ottla_text::decode(&bytes).lenient().map_err(undecodable)?;
    for line in lines(&text) {
        line.check_decoded().map_err(undecodable)?;
        match line {
            Line::Include(file) => collect(file, settings, count)?,
            Line::IncludeDir(dir) => {
                for file in files_in(dir).map_err(|error| unreadable(dir, error))? {
                    collect(&file, settings, count)?;
                }
            }
            Line::Setting(name, value) => {
                settings
                    .entry(name.to_ascii_lowercase())
                    .or_insert_with(|| value.to_owned());
            }
        }
    }
    Ok(())
}

/// The files of a directory that Kerberos reads, which leaves out the copies of editors and package managers.
fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_plain = name
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
        if path.is_file() && (is_plain || name.ends_with(".conf") && !name.starts_with('.')) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

pub(super) fn lines(text: &str) -> Vec<Line<'_>> {
    let mut found = Vec::new();
    let mut is_wanted = false;
    let mut depth = 0_usize;
    for line in text.split(['\r', '\n']).map(str::trim) {
        let (word, rest) = line.split_once([' ', '\t']).unwrap_or_default();
        let path = Path::new(rest.trim());
        match (line.chars().next(), word, line.split_once('=')) {
            (Some('#' | ';'), ..) => {}
            (Some('['), ..) => is_wanted = line.to_ascii_lowercase().starts_with("[libdefaults]"),
            (Some('}'), ..) => depth = depth.saturating_sub(1),
            (_, "include", _) => found.push(Line::Include(path)),
            (_, "includedir", _) => found.push(Line::IncludeDir(path)),
            _ if line.ends_with('{') => depth += 1,
            (.., Some((name, value))) if is_wanted && depth == 0 => {
                let value = value.split('#').next().unwrap_or_default();
                found.push(Line::Setting(
                    name.trim(),
                    value.trim().trim_matches(['"', '\'']),
                ));
            }
            _ => {}
        }
    }
    found
}

/// A time such as `300` or `5m`.
fn seconds(text: &str) -> Option<u32> {
    let mut units = [('s', 1), ('m', 60), ('h', 3600)].into_iter();
    let with_unit = units.find_map(|(unit, factor)| Some((text.strip_suffix(unit)?, factor)));
    let (number, factor) = with_unit.unwrap_or((text, 1));
    number.trim().parse::<u32>().ok()?.checked_mul(factor)
}

/// The types in a list, in which a name after a `-` takes its types away again.
fn permitted(list: &str) -> Vec<EncryptionType> {
    let list = list.to_ascii_lowercase();
    let is_permitted = |kind: &EncryptionType| {
        let last = list.rsplit([' ', '\t', ',']).find(|item| {
            let name = item.trim_start_matches(['+', '-']);
            matches!(name, "default" | "aes") || kind.names().contains(&name)
        });
        last.is_some_and(|item| !item.starts_with('-'))
    };
    EncryptionType::ALL
        .into_iter()
        .filter(is_permitted)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: &[(&str, &[u8])]) -> Result<Krb5Conf, String> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("d")).unwrap();
        for (name, bytes) in files {
            let text = String::from_utf8(bytes.to_vec())
                .map(|it| it.replace("DIR", dir.path().to_str().unwrap()));
            std::fs::write(
                dir.path().join(name),
                text.map_or(bytes.to_vec(), Vec::from),
            )
            .unwrap();
        }
        let options = format!("-Djava.security.krb5.conf={}/main", dir.path().display());
        Krb5Conf::read(&SystemProperties::read(&|name| {
            (name == "KAFKA_OPTS").then(|| options.clone())
        }))
    }

    #[test]
    fn the_first_value_in_libdefaults_applies_also_from_an_included_file() {
        let main = b"includedir DIR/d\n[realms]\ndefault_realm = NO\n[libdefaults]\n# default_realm = NO\n\
            A = {\n clockskew = 1\n}\n default_realm = \"R\"\r\n clockskew = 2m\n default_realm = LATER\n permitted_enctypes = aes";
        let policy = b"[libdefaults]\npermitted_enctypes = DEFAULT -aes128-cts, -aes128-sha2 rc4";
        let backup = b"[libdefaults]\ndefault_realm = NO";
        let expected = Krb5Conf {
            default_realm: Some("R".to_owned()),
            clock_skew: 120,
            permitted: vec![EncryptionType::Aes256Sha1, EncryptionType::Aes256Sha384],
        };
        assert_eq!(
            read(&[("main", main), ("d/policy", policy), ("d/a.conf~", backup)]),
            Ok(expected)
        );
    }

    #[test]
    fn a_file_in_utf_16_reads_as_a_plain_one() {
        let text = "\u{feff}[libdefaults]\r\ndefault_realm = R\r\n".encode_utf16();
        let bytes: Vec<u8> = text.flat_map(u16::to_le_bytes).collect();
        assert_eq!(
            read(&[("main", &bytes)]).unwrap().default_realm.unwrap(),
            "R"
        );
    }

    #[test]
    fn a_realm_and_a_path_keep_their_letters() {
        let included = [
            &b"# f\xfcr\n"[..],
            "[libdefaults]\ndefault_realm = MÜLLER".as_bytes(),
        ]
        .concat();
        let conf = read(&[("main", "include DIR/ß".as_bytes()), ("ß", &included)]);
        assert_eq!(conf.unwrap().default_realm.unwrap(), "MÜLLER");
    }

    #[test]
    fn what_cannot_be_used_is_named() {
        for (main, words) in [
            (&b"include DIR/main"[..], "more than 100"),
            (b"include DIR/absent", "cannot read"),
            (b"[libdefaults]\ndefault_realm = M\xdcLLER", "Latin-1"),
            (b"include /m\xfcller", "Latin-1"),
            (b"[\0l\0i\0b\0", "UTF-16"),
            (b"[libdefaults]\nclockskew = soon", "clockskew"),
            (
                b"[libdefaults]\npermitted_enctypes = rc4-hmac",
                "no type with AES",
            ),
        ] {
            let error = read(&[("main", main)]).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
