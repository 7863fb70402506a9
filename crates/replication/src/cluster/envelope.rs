//! Envelopes: requests of clients that the broker passes on to the controller, which acts for the client and not for the
//! broker (KIP-590, `ForwardingManager`).

use std::net::IpAddr;

use bytes::{BufMut, Bytes, BytesMut};
use ottla_client::ClientError;
use ottla_metadata::controller_client::Requester;
use ottla_metadata::group_acls::GROUPS_TAG;
use ottla_protocol::api::{DecodeError, EncodeError, PREFIX_LEN, decode_response, encode_request};
use ottla_protocol::kafka_protocol::protocol::{Encodable, Request, StrBytes};
use ottla_protocol::messages::{DefaultPrincipalData, EnvelopeRequest};

/// Version of `DefaultPrincipalData`.
const PRINCIPAL_VERSION: i16 = 0;
/// Type of all principals (`KafkaPrincipal.USER_TYPE`).
const USER: &str = "User";

/// Put `request` in an envelope, as `requester` would send it in this version.
///
/// # Errors
/// The version lacks a field that is set.
pub(super) fn seal<R: Request>(
    request: &R,
    version: i16,
    requester: &Requester,
    groups: Option<&str>,
) -> Result<EnvelopeRequest, ClientError> {
    let client_id = requester.client_id.as_deref().unwrap_or_default();
    // The response is matched by the envelope's own correlation id.
    seal_frame(
        encode_request(version, 0, client_id, request),
        requester,
        groups,
    )
}

fn seal_frame(
    frame: Result<Bytes, EncodeError>,
    requester: &Requester,
    groups: Option<&str>,
) -> Result<EnvelopeRequest, ClientError> {
    let failed = |error: String| ClientError::Unencodable(error);
    let frame = frame.map_err(|error| failed(error.to_string()))?;
    let mut principal = DefaultPrincipalData::default()
        .with_type(StrBytes::from_static_str(USER))
        .with_name(StrBytes::from_string(requester.user.clone()))
        .with_token_authenticated(requester.is_token_authenticated);
    let groups = groups.map(|lines| (GROUPS_TAG, Bytes::copy_from_slice(lines.as_bytes())));
    principal.unknown_tagged_fields.extend(groups);
    let mut serialized = BytesMut::new();
    serialized.put_i16(PRINCIPAL_VERSION);
    let encoded = principal.encode(&mut serialized, PRINCIPAL_VERSION);
    encoded.map_err(|error| failed(error.to_string()))?;
    let address = match requester.address {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    };
    Ok(EnvelopeRequest::default()
        .with_request_data(frame.slice(PREFIX_LEN..))
        .with_request_principal(Some(serialized.freeze()))
        .with_client_host_address(address))
}

/// Read the response to a request that was sealed in this version.
///
/// # Errors
/// The controller has sent something else.
pub(super) fn open<R: Request>(
    response: Option<Bytes>,
    version: i16,
) -> Result<R::Response, ClientError> {
    let mut frame = response.unwrap_or_default();
    let (_, response) = decode_response::<R>(&mut frame, version).map_err(unreadable)?;
    Ok(response)
}

#[cold]
fn unreadable(error: DecodeError) -> ClientError {
    ClientError::Invalid(format!("the controller's response cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::api::{RequestPrefix, client_id, decode_request, decode_request_header};
    use ottla_protocol::messages::{ApiKey, DeleteTopicsRequest};

    use super::*;

    #[test]
    fn an_envelope_holds_the_request_and_its_client() {
        let requester = Requester {
            user: "alice".to_owned(),
            is_token_authenticated: true,
            address: [10, 0, 0, 7].into(),
            client_id: Some(StrBytes::from_static_str("admin")),
        };
        let request = DeleteTopicsRequest::default().with_timeout_ms(7);
        let envelope = seal(&request, 5, &requester, None).unwrap();
        let mut frame = envelope.request_data;
        let prefix = RequestPrefix::read(&frame).unwrap();
        assert_eq!(
            (prefix.api_key, prefix.api_version),
            (ApiKey::DeleteTopics as i16, 5)
        );
        assert_eq!(client_id(&frame), Some("admin"));
        decode_request_header(&mut frame).unwrap();
        let read: DeleteTopicsRequest = decode_request(&mut frame, 5).unwrap();
        assert_eq!(read, request);
        assert_eq!(&envelope.client_host_address[..], [10, 0, 0, 7]);
        // int16 version, compact strings with length + 1, the flag, and no tagged fields.
        let principal = envelope.request_principal.unwrap();
        assert_eq!(&principal[..], b"\0\0\x05User\x06alice\x01\0");
    }
}
