//! The keys of a client's file for OAUTHBEARER. As with Java's clients, a `file:` URL names the file with the token.

use std::collections::BTreeMap;

use super::librdkafka::{Texts, get};
use crate::config::sasl::jaas_context::JaasContext;
use crate::security::sasl::token_file::TokenFile;

const URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// The extensions are in librdkafka's key, or in the options `extension_*` of the JAAS configuration.
pub(super) fn token_file(
    texts: &Texts,
    context: Option<&JaasContext>,
) -> Result<TokenFile, String> {
    let url = get(texts, URL).and_then(|text| url::Url::parse(text).ok());
    let path = url
        .filter(|url| url.scheme() == "file")
        .and_then(|url| url.to_file_path().ok());
    let path = path.ok_or_else(|| format!("OAUTHBEARER needs {URL}=file:///PATH. Another program must keep a current token in that file"))?;
    let listed = get(texts, "sasl.oauthbearer.extensions")
        .into_iter()
        .flat_map(|list| list.split(','));
    let listed = listed.map(|pair| pair.trim().split_once('=').unwrap_or_default());
    let options = context
        .iter()
        .flat_map(|it| &it.modules)
        .flat_map(|it| &it.options);
    let options =
        options.filter_map(|(key, value)| Some((key.strip_prefix("extension_")?, value.reveal())));
    let mut extensions = BTreeMap::new();
    for (key, value) in listed.chain(options) {
        let is_name = !matches!(key, "" | "auth") && key.bytes().all(|it| it.is_ascii_alphabetic());
        if !is_name || value.contains(char::is_control) {
            return Err(
                "an extension of OAUTHBEARER must be NAME=VALUE, with only letters in its name"
                    .to_owned(),
            );
        }
        extensions.insert(key.to_owned(), value.to_owned());
    }
    Ok(TokenFile { path, extensions })
}
