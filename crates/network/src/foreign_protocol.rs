//! Detects, from the first bytes of a connection, a client that uses a protocol other than Kafka's.
//!
//! Interpreted as the length of a Kafka request, these bytes amount to hundreds of megabytes. An error about the
//! request's size would make the user raise `socket.request.max.bytes`, which does not help.

/// A protocol that clients use on a Kafka port by mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum ForeignProtocol {
    /// A TLS handshake.
    #[error(
        "this looks like a TLS ClientHello on a listener without TLS: connect to an SSL listener, enable TLS on this one, or set security.protocol=PLAINTEXT (or SASL_PLAINTEXT) in the client"
    )]
    Tls,
    /// An HTTP request.
    #[error(
        "this looks like an HTTP request on a Kafka listener: metrics and health are served at ottla.http.listener"
    )]
    Http,
    /// The header with which load balancers forward a client's address.
    #[error(
        "this looks like a PROXY protocol header, which is not supported: disable it in the load balancer"
    )]
    Proxy,
}

/// The response that a browser or `curl` displays when it connects to the Kafka port.
pub(crate) const HTTP_RESPONSE: &[u8] = b"HTTP/1.1 400 Bad Request\r\n\
    Content-Type: text/plain\r\n\
    Content-Length: 48\r\n\
    Connection: close\r\n\
    \r\n\
    This port speaks the Kafka protocol, not HTTP.\r\n";

const HTTP_METHODS: [&[u8]; 8] = [
    b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC", b"CONN",
];

impl ForeignProtocol {
    /// Detect the protocol from `bytes`, the first four or more bytes of the connection.
    pub fn detect(bytes: &[u8]) -> Option<Self> {
        // A TLS or SSL 3.0 handshake record that contains a ClientHello.
        let is_hello = bytes.get(5).is_none_or(|message| *message == 1);
        if matches!(bytes, [0x16, 3, 0..=4, ..]) && is_hello {
            return Some(Self::Tls);
        }
        if HTTP_METHODS.iter().any(|method| bytes.starts_with(method)) {
            return Some(Self::Http);
        }
        let begins = |signature: &[u8]| bytes.iter().zip(signature).all(|(a, b)| a == b);
        (begins(b"PROXY ") || begins(b"\r\n\r\n\0\r\nQUIT\n")).then_some(Self::Proxy)
    }
}

/// Whether a whole request is ZooKeeper's ConnectRequest, which would pass for Produce in version 0. It has the protocol
/// version 0, a transaction id, a timeout, a session id, a password of 16 bytes, and perhaps a flag.
pub(crate) fn is_of_zookeeper(request: &[u8]) -> bool {
    matches!(request.len(), 44 | 45) && request[..4] == [0; 4] && request[24..28] == [0, 0, 0, 16]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zookeeper_is_detected_by_its_whole_request() {
        let mut request = [0; 45];
        assert!(!is_of_zookeeper(&request));
        request[27] = 16;
        assert!(
            is_of_zookeeper(&request)
                && is_of_zookeeper(&request[..44])
                && !is_of_zookeeper(&request[..30])
        );
    }

    #[test]
    fn protocols_are_detected_by_their_first_bytes() {
        let hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
        let table: [(&[u8], _); 10] = [
            (&hello, Some(ForeignProtocol::Tls)),
            (&hello[..4], Some(ForeignProtocol::Tls)),
            (b"GET / HTTP/1.1\r\n", Some(ForeignProtocol::Http)),
            (b"OPTIONS * HTTP/1.1\r\n", Some(ForeignProtocol::Http)),
            (b"PROXY TCP4 10.0.0.1", Some(ForeignProtocol::Proxy)),
            (b"\r\n\r\n\0\r\nQUIT\n", Some(ForeignProtocol::Proxy)),
            // A Produce request of 352 MiB.
            (&[0x16, 3, 1, 2, 0, 0, 0, 9], None),
            // One of 208 MiB.
            (b"\r\n\r\n\0\0\0\x09", None),
            (&[0, 0x10, 0, 0, 0, 0, 0, 9], None),
            (&[0xff; 8], None),
        ];
        for (bytes, protocol) in table {
            assert_eq!(ForeignProtocol::detect(bytes), protocol, "{bytes:?}");
        }
    }

    #[test]
    fn the_http_response_has_the_announced_length() {
        let text = std::str::from_utf8(HTTP_RESPONSE).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())));
    }
}
