//! Reads names from paths and query strings.

use percent_encoding::percent_decode_str;

/// Decode a part of a path. Bytes that are not UTF-8 are replaced.
pub(crate) fn decode(part: &str) -> String {
    percent_decode_str(part).decode_utf8_lossy().into_owned()
}

/// The value of a parameter in a query string.
pub(crate) fn parameter(query: &str, name: &str) -> Option<String> {
    let mut pairs = form_urlencoded::parse(query.as_bytes());
    pairs
        .find(|(key, _)| key == name)
        .map(|(_, value)| value.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listener::html::link;

    #[test]
    fn names_survive_a_url() {
        for name in ["orders", "a/b?c=d&e#f%", "<script>", "ä 漢+", "..", ""] {
            let url = link("").part(name).as_str()[1..].to_owned();
            assert!(!url.contains(['/', '?', '&', '#', '<', ' ', '+']), "{url}");
            assert_eq!(decode(&url), name);
            assert_eq!(parameter(&format!("q={url}"), "q").unwrap(), name);
        }
    }

    #[test]
    fn malformed_escapes_are_kept() {
        for text in ["%", "%4", "%zz", "%+1", "100%"] {
            assert_eq!(decode(text), text);
        }
        assert_eq!(decode("%ff"), "\u{fffd}");
    }

    #[test]
    fn parameters_are_found_by_name() {
        let query = "q=a+b%26&from=7&q=c";
        assert_eq!(parameter(query, "q").as_deref(), Some("a b&"));
        assert_eq!(parameter(query, "from").as_deref(), Some("7"));
        assert_eq!(parameter(query, "sort"), None);
    }
}
