//! Hides what may be a secret in a URL that is shown: the login before the host, and the values in the query.

use super::value::HIDDEN;

/// `text` without such secrets, or unchanged if it is no URL.
///
/// It is not parsed as a URL, because a password that lacks its percent-encoding is a secret too.
pub(super) fn hidden(text: &str) -> String {
    let is_scheme = |it: &str| {
        it.trim_start_matches([' ', '"', '\''])
            .chars()
            .all(char::is_alphanumeric)
    };
    let url = text.split_once("://");
    let Some((scheme, rest)) =
        url.filter(|(scheme, rest)| is_scheme(scheme) && !rest.starts_with('/'))
    else {
        return text.to_owned();
    };
    let (login, rest) = match rest.rsplit_once('@') {
        // The @ is in a password or in the query, and either side of it may be a secret.
        Some((login, _)) if login.contains('?') => return format!("{scheme}://{HIDDEN}"),
        Some((login, rest)) if login.contains(':') || !login.contains('/') => {
            (format!("{HIDDEN}@"), rest)
        }
        _ => (String::new(), rest),
    };
    let Some((address, query)) = rest.split_once('?') else {
        return format!("{scheme}://{login}{rest}");
    };
    let fields = query.split('&').map(|field| match field.split_once('=') {
        Some((name, _)) => format!("{name}={HIDDEN}"),
        None => HIDDEN.to_owned(),
    });
    format!(
        "{scheme}://{login}{address}?{}",
        Vec::from_iter(fields).join("&")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_and_query_values_are_hidden() {
        for (text, shown) in [
            ("https://app:secret@id/token", "https://[hidden]@id/token"),
            ("https://secret@id:8443", "https://[hidden]@id:8443"),
            ("s3://key:se/cr@et@bucket/a", "s3://[hidden]@bucket/a"),
            ("https://app:se?cret@id/token", "https://[hidden]"),
            ("https://id/t?a=se@cret", "https://[hidden]"),
            (
                "https://id/t?a=secret&secret",
                "https://id/t?a=[hidden]&[hidden]",
            ),
        ] {
            assert_eq!(hidden(text), shown);
        }
    }

    #[test]
    fn other_values_stay_as_they_are() {
        for text in [
            "https://id.example:8443/keys",
            "https://id.example/@corp/keys",
            "file:///etc/a:b@c",
            "PLAINTEXT://:9092,SSL://[::1]:9093",
            "1@a:9093,2@b:9093",
            "RULE:^spiffe://(.*?)@a$/$1/",
        ] {
            assert_eq!(hidden(text), text);
        }
    }
}
