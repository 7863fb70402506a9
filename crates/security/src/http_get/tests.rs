use std::sync::Mutex;

use ottla_config::SystemProperties;
use ottla_http::ProxyProtocol;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::tls::testing::{ca, params, signed_by};

/// A name that only the proxies of these tests reach.
const HIDDEN: &str = "provider.invalid";

type Heard = Arc<Mutex<Vec<String>>>;

fn proxies(variables: &[(&str, &str)]) -> Proxies {
    let variable = |name: &str| {
        let found = variables.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    Proxies::new(&SystemProperties::read(&variable), &variable)
}

fn target(url: &str) -> Target {
    Target::new(&url.parse().unwrap()).unwrap()
}

async fn head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
}

/// Listen on loopback and return the port.
async fn listen<F: Future<Output = ()> + Send + 'static>(
    serve: impl Fn(TcpStream) -> F + Send + 'static,
) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    port
}

/// Answers `/keys` without a length, redirects `/to?LOCATION`, and closes without `close_notify`.
async fn answer(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    let head = head(&mut stream).await;
    let answer = match head.split(' ').nth(1).unwrap() {
        "/keys" => "200 OK\r\n\r\nthe keys".to_owned(),
        "/short" => "200 OK\r\nContent-Length: 99\r\n\r\nthe ke".to_owned(),
        "/loop" => "307 Again\r\nLocation: loop\r\n\r\n".to_owned(),
        path => match path.strip_prefix("/to?") {
            Some(location) => format!("302 Found\r\nLocation: {location}\r\n\r\n"),
            None => "404 Not Found\r\n\r\n".to_owned(),
        },
    };
    let answer = format!("HTTP/1.1 {answer}");
    stream.write_all(answer.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
}

struct Provider {
    http: u16,
    https: u16,
    tls: Arc<ClientConfig>,
}

impl Provider {
    async fn start() -> Self {
        let (ca, mut params) = (ca("ca"), params("provider"));
        params.subject_alt_names = vec![
            rcgen::SanType::IpAddress([127, 0, 0, 1].into()),
            rcgen::SanType::DnsName(HIDDEN.try_into().unwrap()),
        ];
        let own = signed_by(&ca, params);
        let crypto = Arc::new(aws_lc_rs::default_provider());
        let key = PrivatePkcs8KeyDer::from(own.key.serialize_der());
        let server = ServerConfig::builder_with_provider(Arc::clone(&crypto));
        let server = server.with_safe_default_protocol_versions().unwrap();
        let server = (server.with_no_client_auth()).with_single_cert(vec![own.der()], key.into());
        let acceptor = TlsAcceptor::from(Arc::new(server.unwrap()));
        let mut roots = RootCertStore::empty();
        roots.add(ca.der()).unwrap();
        let client = ClientConfig::builder_with_provider(crypto);
        let client = client.with_safe_default_protocol_versions().unwrap();
        let encrypted = move |stream| {
            let accepted = acceptor.accept(stream);
            async { answer(accepted.await.unwrap()).await }
        };
        Self {
            http: listen(answer).await,
            https: listen(encrypted).await,
            tls: Arc::new(client.with_root_certificates(roots).with_no_client_auth()),
        }
    }

    async fn get(&self, url: &str, variables: &[(&str, &str)]) -> Result<Bytes, String> {
        let got = get(&url.parse().unwrap(), Some(&self.tls), &proxies(variables)).await;
        got.map_err(|error| error.to_string())
    }
}

/// An HTTP proxy that leads all tunnels to the port `to`, and answers other requests itself.
async fn http_proxy(to: u16) -> (u16, Heard) {
    let heard = Heard::default();
    let notes = Arc::clone(&heard);
    let serve = move |mut stream: TcpStream| {
        let notes = Arc::clone(&notes);
        async move {
            let head = head(&mut stream).await;
            notes.lock().unwrap().push(head.clone());
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            if head.starts_with("CONNECT") {
                let mut host = TcpStream::connect(("127.0.0.1", to)).await.unwrap();
                drop(copy_bidirectional(&mut stream, &mut host).await);
            } else {
                stream.write_all(b"the keys").await.unwrap();
            }
        }
    };
    (listen(serve).await, heard)
}

#[tokio::test]
async fn redirects_are_followed_but_never_out_of_https() {
    let provider = Provider::start().await;
    let http = format!("http://127.0.0.1:{}", provider.http);
    let https = format!("https://127.0.0.1:{}", provider.https);
    for url in [
        format!("{https}/keys"),
        format!("{https}/to?/to?keys"),
        format!("{http}/to?{http}/keys"),
        format!("{http}/to?{https}/keys"),
    ] {
        assert_eq!(provider.get(&url, &[]).await.unwrap(), "the keys", "{url}");
    }
    for (url, words) in [
        (format!("{https}/to?{http}/keys"), "is not encrypted"),
        (
            format!("{http}/to?{https}/to?{http}/keys"),
            "is not encrypted",
        ),
        (
            format!("{https}/to?file:///keys"),
            "no http: or https: address",
        ),
        (format!("{https}/loop"), "more than 20 redirects"),
        (format!("{https}/to?/other"), "answered 404"),
        (format!("{https}/short"), "no valid answer"),
    ] {
        let error = provider.get(&url, &[]).await.unwrap_err();
        assert!(error.contains(words), "{url}: {error}");
    }
}

#[tokio::test]
async fn an_http_proxy_gets_tunnels_and_whole_addresses() {
    let provider = Provider::start().await;
    let (port, heard) = http_proxy(provider.https).await;
    let options = |kind| format!("-D{kind}.proxyHost=127.0.0.1 -D{kind}.proxyPort={port}");
    let address = format!("http://bob:p%40ss@127.0.0.1:{port}/");
    let (connect, whole) = (
        "CONNECT provider.invalid:443 ",
        "GET http://provider.invalid/keys ",
    );
    for (scheme, variable, value, request) in [
        ("https", "KAFKA_OPTS", options("https"), connect),
        ("http", "KAFKA_OPTS", options("http"), whole),
        ("https", "HTTPS_PROXY", address.clone(), connect),
        ("http", "http_proxy", address, whole),
    ] {
        let url = format!("{scheme}://{HIDDEN}/keys");
        let got = provider.get(&url, &[(variable, &value)]).await;
        assert_eq!(got.unwrap(), "the keys");
        let head = heard.lock().unwrap().pop().unwrap();
        assert!(head.starts_with(request), "{head}");
        let has_login = head.contains("uthorization: Basic Ym9iOnBAc3M=\r\n");
        assert_eq!(has_login, variable != "KAFKA_OPTS", "{head}");
    }
}

#[tokio::test]
async fn a_socks_proxy_gets_the_name() {
    let provider = Provider::start().await;
    let to = provider.https;
    let port = listen(move |mut stream| async move {
        let (mut greeting, mut request) = ([0; 3], [0; 7 + HIDDEN.len()]);
        stream.read_exact(&mut greeting).await.unwrap();
        stream.write_all(&[5, 0]).await.unwrap();
        stream.read_exact(&mut request).await.unwrap();
        assert_eq!(&request, b"\x05\x01\x00\x03\x10provider.invalid\x01\xbb");
        stream
            .write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0])
            .await
            .unwrap();
        let mut host = TcpStream::connect(("127.0.0.1", to)).await.unwrap();
        drop(copy_bidirectional(&mut stream, &mut host).await);
    });
    let options = format!("-DsocksProxyHost=127.0.0.1 -DsocksProxyPort={}", port.await);
    let url = format!("https://{HIDDEN}/keys");
    let got = provider.get(&url, &[("KAFKA_OPTS", &options)]).await;
    assert_eq!(got.unwrap(), "the keys");
}

#[tokio::test]
async fn only_the_proxy_of_a_variable_is_optional() {
    let provider = Provider::start().await;
    let refuse = |mut stream: TcpStream| async move {
        head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 403 No\r\n\r\n").await.unwrap();
    };
    let proxy = Proxy {
        protocol: ProxyProtocol::Http,
        host: "127.0.0.1".to_owned(),
        port: listen(refuse).await,
        authorization: None,
        setting: "the setting",
    };
    let target = target(&format!("https://127.0.0.1:{}/keys", provider.https));
    let tls = Some(&provider.tls);
    let optional = ask_by(Route::Preferably(Ok(proxy.clone())), &target, None, tls).await;
    assert!(matches!(optional, Ok(Answer::Body(_, body)) if body == "the keys"));
    let error = ask_by(Route::Through(proxy), &target, None, tls)
        .await
        .unwrap_err();
    let error = error.to_string();
    assert!(
        error.contains("(the setting)") && error.contains("tunnel error"),
        "{error}"
    );
}

#[test]
fn proxies_are_chosen_as_java_and_curl_do() {
    let chosen =
        |url: &str, variables: &[(&str, &str)]| match proxies(variables).route(&target(url)) {
            Route::Direct => "direct".to_owned(),
            Route::Through(proxy) | Route::Preferably(Ok(proxy)) => {
                format!("{}:{}", proxy.host, proxy.port)
            }
            Route::Preferably(Err(_)) => "invalid".to_owned(),
        };
    for (url, options, expected) in [
        ("https://id.test", "-Dhttps.proxyHost=p", "p:443"),
        ("https://id.test", "-Dhttp.proxyHost=p", "variable:1"),
        (
            "http://id.test",
            "-Dhttp.proxyHost=p -Dhttps.proxyHost=q",
            "p:80",
        ),
        (
            "https://id.test",
            "-DproxyHost=p -DproxyPort=8 -DsocksProxyHost=q",
            "p:8",
        ),
        (
            "https://localhost",
            "-DproxyHost=p -Dhttp.nonProxyHosts=x",
            "direct",
        ),
        (
            "https://127.0.0.1",
            "-DproxyHost=p -Dhttp.nonProxyHosts=",
            "p:443",
        ),
        (
            "https://ID.test",
            "-DproxyHost=p -Dhttp.nonProxyHosts=x|*.TEST",
            "direct",
        ),
        (
            "https://id.test",
            "-DproxyHost=p -Dhttp.nonProxyHosts=id.*",
            "direct",
        ),
        (
            "https://id.test",
            "-DproxyHost=p -Dhttp.nonProxyHosts=test",
            "p:443",
        ),
    ] {
        let variables = [("KAFKA_OPTS", options), ("all_proxy", "variable:1")];
        assert_eq!(chosen(url, &variables), expected, "{url} {options}");
    }
    for (url, exceptions, expected) in [
        ("https://id.test", "", "p:3128"),
        ("http://id.test", "", "direct"),
        ("https://127.0.0.2", "", "direct"),
        ("https://[::1]", "", "direct"),
        ("https://id.test", "*", "direct"),
        ("https://id.test", "x, .test", "direct"),
        ("https://id.test", "d.test,id.test:1", "p:3128"),
        ("https://id.test", "id.test:443", "direct"),
        ("https://192.0.2.9", "192.0.2.0/24", "direct"),
        ("https://192.0.2.9", "192.0.2.0/29,192.0.2.8", "p:3128"),
    ] {
        let variables = [("HTTPS_PROXY", "http://p:3128"), ("NO_PROXY", exceptions)];
        assert_eq!(chosen(url, &variables), expected, "{url} {exceptions}");
    }
    assert_eq!(
        chosen("https://id.test", &[("https_proxy", "ftp://p")]),
        "invalid"
    );
}

#[test]
fn locations_are_resolved_against_the_address() {
    let base = target("https://a:1/b/c/d?q");
    for (location, expected) in [
        ("g", "https://a:1/b/c/g"),
        ("./g/", "https://a:1/b/c/g/"),
        ("../../../g?x=../y#z", "https://a:1/g?x=../y"),
        ("..", "https://a:1/b/"),
        ("/g:h", "https://a:1/g:h"),
        ("?y", "https://a:1/b/c/d?y"),
        ("//g", "https://g/"),
        ("HTTP://G?y", "http://g/?y"),
    ] {
        assert_eq!(base.resolve(location), Some(target(expected)), "{location}");
    }
    assert_eq!(base.resolve("ftp://g"), None);
}
