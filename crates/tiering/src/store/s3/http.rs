//! The HTTP client of a bucket: it follows S3's redirects, and evens out the answers of different stores.
//!
//! Of an error, only the code is passed on, with a hint. The rest may repeat the request, with its key id and token.

use std::sync::{Arc, OnceLock, Weak};

use hyper::header::{AUTHORIZATION, CONTENT_RANGE, LOCATION, RANGE};
use hyper::{HeaderMap, Method, StatusCode, Uri};
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientOptions, CredentialProvider};
use ottla_http::aws::endpoints::{is_http_url, is_of_amazon};
use ottla_http::aws::transport::{Transport, collect, error_code, word_in};

use super::options::S3Options;
use super::refusal::Refusal;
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
        let bytes = (0..digest.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(digest.get(at..at + 2)?, 16).ok());
        let digest: Option<Vec<u8>> = bytes.collect();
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
        let is_of_upload = request.method() == Method::POST
            && (request.uri().query()).is_some_and(|query| query.contains("upload"));
        let has_range = request.headers().contains_key(RANGE);
        let mut answer = self.transport.send(request.clone()).await?;
        if answer.status() == StatusCode::TEMPORARY_REDIRECT
            && let Some(again) = self.redirected(request, answer.headers()).await
        {
            answer = self.transport.send(again).await?;
        }
        let (mut head, body) = answer.into_parts();
        if head.status.is_success() && is_of_upload {
            let text = without_false_errors(collect(body).await?);
            return Ok(HttpResponse::from_parts(head, text.into()));
        }
        // rclone answers a range with 200. The library takes only 206, and then checks the range that is named.
        if head.status == StatusCode::OK && has_range && head.headers.contains_key(CONTENT_RANGE) {
            head.status = StatusCode::PARTIAL_CONTENT;
        }
        if head.status.is_success() {
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)));
        }
        let body = collect(body).await.unwrap_or_default();
        let code = error_code(&body);
        let region = head.headers.get("x-amz-bucket-region");
        let mut text = reason(&body, region.and_then(|region| region.to_str().ok()));
        if head.status.is_redirection() {
            if let Some(target) = head
                .headers
                .get(LOCATION)
                .and_then(|it| it.to_str().ok()?.split('?').next())
            {
                text += &format!(
                    " (status {} to {target}, which is not followed)",
                    head.status.as_u16()
                );
            }
            // The library would drop the reason.
            head.status = StatusCode::MISDIRECTED_REQUEST;
        } else if head.status == StatusCode::BAD_REQUEST && code == "RequestTimeout" {
            // S3 has waited too long for the body. The library repeats a request only after the usual status for that.
            head.status = StatusCode::REQUEST_TIMEOUT;
        } else if head.status == StatusCode::NOT_IMPLEMENTED {
            // This does not pass, but the library repeats a request after every status from 500 on.
            head.status = StatusCode::METHOD_NOT_ALLOWED;
        }
        if Refusal::is_final(head.status) {
            // The library would keep the status and the code only in a private type.
            let refusal = Refusal {
                status: head.status,
                code: code.to_owned(),
                text,
            };
            return Err(HttpError::new(HttpErrorKind::Unknown, refusal));
        }
        Ok(HttpResponse::from_parts(head, text.into()))
    }
}

/// S3 can report an error in an answer with the status 200. The library looks for two words in the whole answer, which
/// also has the key of the object. So in an answer that is no error, a letter of each word becomes a reference of XML.
fn without_false_errors(answer: String) -> String {
    match answer.contains("<Error>") || answer.contains("<Error ") {
        true => answer,
        false => (answer.replace("InternalError", "Internal&#69;rror"))
            .replace("SlowDown", "Slow&#68;own"),
    }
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
