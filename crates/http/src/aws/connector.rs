//! Opens the connections to a store: directly or through a proxy, and with TLS if the URL asks for it.

use std::future::Future;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector as TcpConnector;
use hyper_util::rt::TokioIo;
use ottla_runtime::platform;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::net::TcpStream;
use tower_service::Service;

use super::credentials::Credentials;
use super::options::AwsOptions;
use crate::error::BoxError;
use crate::proxy;
use crate::proxy::{Proxy, ProxyProtocol};

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Little unsent data stays in the kernel, so that an upload whose bytes were all written is nearly done. Otherwise a slow
/// link can take longer to empty the buffer than a request may make no progress.
const MAX_UNSENT: u32 = 128 << 10;

/// Opens TCP connections.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    direct: TcpConnector,
    proxy: Option<Proxy>,
    /// The agent of a pod that has the keys. Like that of a task or an instance, it is never asked through the proxy.
    agent: Option<Uri>,
}

/// The connector for a bucket, and for the source of its keys.
pub(super) fn with_tls(
    credentials: &Credentials,
    options: &AwsOptions,
) -> Result<HttpsConnector<Connector>, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots(options)?)
        .with_no_client_auth();
    let mut direct = proxy::tcp_connector();
    direct.set_connect_timeout(Some(CONNECT_LIMIT));
    let proxy = options.proxy.as_ref().map(|proxy| {
        let login = proxy.authorization.as_ref().map(|value| value.0.as_str());
        Proxy::new(ProxyProtocol::Http, proxy.address.clone(), login)
    });
    let agent = match credentials {
        Credentials::Pod { url, .. } => url.parse().ok(),
        _ => None,
    };
    Ok(HttpsConnectorBuilder::new()
        .with_tls_config(tls)
        .https_or_http()
        .enable_http1()
        .wrap_connector(Connector {
            direct,
            proxy,
            agent,
        }))
}

/// The certificates of the system, and those of `AWS_CA_BUNDLE`.
fn roots(options: &AwsOptions) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if let Some(path) = &options.ca_bundle {
        let unusable =
            |what: &dyn std::fmt::Display| format!("AWS_CA_BUNDLE {}: {what}", path.display());
        let pem = std::fs::read(path).map_err(|error| unusable(&error))?;
        let pem = ottla_text::decode(&pem).lossy();
        let (added, _) = roots
            .add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
        if added == 0 {
            return Err(unusable(&"the file has no certificate in PEM format"));
        }
    }
    Ok(roots)
}

impl Connector {
    fn is_agent(&self, to: &Uri) -> bool {
        let is_link_local = |host: &str| {
            (host.parse()).is_ok_and(|address: std::net::Ipv4Addr| address.is_link_local())
        };
        to.host().is_some_and(is_link_local)
            || (self.agent.as_ref()).is_some_and(|agent| agent.authority() == to.authority())
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let proxy = self.proxy.clone().filter(|_| !self.is_agent(&to));
        let connecting = proxy::connect(self.direct.clone(), proxy, to);
        Box::pin(async move {
            let stream = connecting.await?;
            platform::current().limit_unsent(stream.inner().as_fd(), MAX_UNSENT);
            Ok(stream)
        })
    }
}
