//! The HTTP client of a bucket: it follows S3's redirects, and evens out the answers of different stores.
//!
//! Of an error, only the code is passed on, with a hint. The rest may repeat the request, with its key id and token.

use std::sync::{Arc, OnceLock, Weak};

use hyper::header::{AUTHORIZATION, CONTENT_RANGE, LOCATION, RANGE};
use hyper::http::response::Parts;
use hyper::{HeaderMap, Method, StatusCode, Uri};
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientOptions, CredentialProvider};
use ottla_http::aws::endpoints::{is_http_url, is_of_amazon};
use ottla_http::aws::retries::{is_transient, retried};
use ottla_http::aws::transport::{Transport, collect, error_code, word_in};
use quick_xml::escape::unescape;

use super::options::S3Options;
use super::refusal::Refusal;
use crate::object_key::is_plain;
use crate::settings::S3Settings;
use crate::store::StoreError;

/// The connections to a bucket.
#[derive(Clone, Debug)]
pub(super) struct Http {
    transport: Transport,
    region: String,
    /// The source of the keys, which has a copy of this client.
    keys: Arc<OnceLock<Weak<dyn CredentialProvider<Credential = AwsCredential>>>>,
}

impl Http {
    /// A client for a bucket, and for the source of its keys.
    pub(super) fn new(settings: &S3Settings, options: &S3Options) -> Result<Self, StoreError> {
        let transport = Transport::new(&settings.credentials, &options.aws, settings.timeout);
        Ok(Self {
            transport: transport.map_err(StoreError::Failed)?,
            region: settings.region.clone(),
            keys: Arc::default(),
        })
    }

    /// Sign redirected requests with these keys.
    pub(super) fn sign_with(&self, keys: &AwsCredentialProvider) {
        self.keys.get_or_init(|| Arc::downgrade(keys));
    }

    /// The request for the `Location` of a temporary redirect, which S3 sends for a new bucket. It has records and a token,
    /// so it goes only to the same host, or from one of Amazon's to another.
    async fn redirected(
        &self,
        mut request: HttpRequest,
        answer: &HeaderMap,
    ) -> Option<HttpRequest> {
        let to: Uri = answer.get(LOCATION)?.to_str().ok()?.parse().ok()?;
        let from = request.uri();
        let is_trusted = from.host() == to.host()
            || [from, &to].iter().all(|uri| is_of_amazon(&uri.to_string()));
        if !is_trusted
            || from.scheme() != to.scheme()
            || !is_http_url(to.to_string().split('?').next()?)
        {
            return None;
        }
        // Requests for the keys have no such header.
        let digest = request
            .headers()
            .get("x-amz-content-sha256")?
            .to_str()
            .ok()?;
        let digest = hex::decode(digest).ok();
        let keys = self.keys.get()?.upgrade()?.get_credential().await.ok()?;
        request.headers_mut().remove(AUTHORIZATION);
        *request.uri_mut() = to;
        let signer = AwsAuthorizer::new(&keys, "s3", &self.region);
        signer.try_authorize(&mut request, digest.as_deref()).ok()?;
        Some(request)
    }
}

impl HttpConnector for Http {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_post = request.method() == Method::POST;
        let has_parameter = |name: &str| {
            let query = request.uri().query().unwrap_or_default();
            query
                .split('&')
                .any(|pair| pair.split('=').next() == Some(name))
        };
        let is_listing = has_parameter("list-type");
        let has_prefix = has_parameter("prefix");
        let has_range = request.headers().contains_key(RANGE);
        let mut answer = self.transport.send(request.clone()).await?;
        if answer.status() == StatusCode::TEMPORARY_REDIRECT
            && let Some(again) = self.redirected(request, answer.headers()).await
        {
            answer = self.transport.send(again).await?;
        }
        let (mut head, body) = answer.into_parts();
        // rclone answers a range with 200. The library takes only 206, and then checks the range that is named.
        if head.status == StatusCode::OK && has_range && head.headers.contains_key(CONTENT_RANGE) {
            head.status = StatusCode::PARTIAL_CONTENT;
        }
        if !head.status.is_success() {
            return Err(failure(&head, &collect(body).await.unwrap_or_default()));
        }
        if !is_post && !is_listing {
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)));
        }
        // The library would not repeat a request whose document breaks off, so that is read here.
        let mut document = collect(body).await?;
        if has_failed(&document) {
            return Err(failure(&head, &document));
        }
        if is_listing {
            document = without_foreign_keys(&document, has_prefix);
        }
        Ok(HttpResponse::from_parts(head, document.into()))
    }
}

/// The error for an answer with this head and body. The library would keep the status and the code only in a private type.
fn failure(head: &Parts, body: &str) -> HttpError {
    let header = |name: &str| head.headers.get(name)?.to_str().ok();
    let code = error_code(body);
    let mut text = reason(body, header("x-amz-bucket-region"));
    if is_transient(head.status, code) {
        return retried(head.status, &text);
    }
    if head.status.is_redirection()
        && let Some(target) = header(LOCATION.as_str()).and_then(|url| url.split('?').next())
    {
        text += &format!(" (the redirect to {target} is not followed)");
    }
    let refusal = Refusal {
        status: head.status,
        code: code.to_owned(),
        text,
    };
    HttpError::new(HttpErrorKind::Unknown, refusal)
}

/// S3 can report an error with the status 200. DeleteObjects does so for each key, and the library reads those errors,
/// but does not retry them.
fn has_failed(document: &str) -> bool {
    let has_error = document.contains("<Error>") || document.contains("<Error ");
    has_error
        && (!document.contains("<DeleteResult")
            || is_transient(StatusCode::OK, error_code(document)))
}

/// A page of a listing without the keys that Ottla cannot have written. The library would reject the whole page for a key
/// such as `a//b`, and would report `a/` and `/a` as `a`. A leading slash is only ours if the prefix has asked for it.
fn without_foreign_keys(page: &str, has_prefix: bool) -> String {
    let is_ours = |entry: &str| {
        let key = entry
            .split_once("<Key>")
            .and_then(|(_, rest)| rest.split_once("</Key>"));
        key.is_none_or(|(key, _)| {
            unescape(key).is_ok_and(|key| {
                is_plain(key.strip_prefix('/').filter(|_| has_prefix).unwrap_or(&key))
            })
        })
    };
    let mut parts = page.split("<Contents>");
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once("</Contents>") {
            Some((entry, rest)) if !is_ours(entry) => kept.push_str(rest),
            _ => kept.extend(["<Contents>", part]),
        }
    }
    kept
}

/// The code in the XML of an error, and what to do about it.
fn reason(body: &str, region: Option<&str>) -> String {
    let code = error_code(body);
    let hint = match (code, word_in(body, "Region").or(region)) {
        ("NoSuchBucket", _) => "the bucket does not exist".into(),
        ("InvalidAccessKeyId", _) => "the store does not know the access key".into(),
        ("SignatureDoesNotMatch", _) => "the secret key is wrong".into(),
        ("InvalidObjectState", _) => {
            "a rule of the bucket has archived the object: restore it".into()
        }
        (
            "PermanentRedirect" | "TemporaryRedirect" | "AuthorizationHeaderMalformed",
            Some(region),
        ) => {
            format!("the bucket is in the region {region}")
        }
        _ => return code.to_owned(),
    };
    format!("{code} ({hint})")
}
