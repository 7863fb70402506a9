//! Connections whose requests are those of a user of the console: of this node's, or of another node's
//! (`client/on_behalf.rs`).

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_client::on_behalf;
use ottla_client::on_behalf::{TAG, VERSION};
use ottla_metadata::group_acls::GROUPS_TAG;
use ottla_node::broker::Broker;
use ottla_node::connection_handle::ConnectionHandle;
use ottla_node::request::response::{Reply, RequestError};
use ottla_protocol::api::RequestPrefix;
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_protocol::{ResponseError, api};
use ottla_runtime::computation::spawn;
use ottla_security::{Operation, Principal, Resource};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::Connection;
use crate::NetworkResources;

impl Connection {
    /// Serve a console user of this node as a client of `listener` that has logged in, and return the client's socket.
    pub fn for_console_user(
        broker: Arc<Broker>,
        network: Arc<NetworkResources>,
        listener: &str,
        principal: Principal,
        host: IpAddr,
    ) -> io::Result<TcpStream> {
        let [client, server] = socket_pair()?;
        let (shutdown, handle) = (
            broker.shutdown().clone(),
            ConnectionHandle::new(Instant::now()),
        );
        let peer = SocketAddr::new(host, 0);
        let mut connection = Self::new(
            broker,
            network,
            server.into(),
            listener.into(),
            peer,
            Arc::new(handle),
        )?;
        connection.become_console_user(principal, host);
        spawn::task(async move {
            let _busy = shutdown.busy();
            tokio::select! {
                () = Box::new(connection).run() => {}
                () = shutdown.requested() => {}
            }
        });
        Ok(client)
    }

    /// The answer to an ApiVersions request, if another node names its console user with it.
    pub(super) fn take_console_user(
        &mut self,
        prefix: RequestPrefix,
        frame: &Bytes,
    ) -> Result<Option<Reply>, RequestError> {
        let named = (prefix.api_version == VERSION).then(|| console_user_in(frame.clone()));
        let Some((principal, host)) = named.flatten() else {
            return Ok(None);
        };
        // Whoever has both permissions could give itself all others, so this grants nothing new.
        let has = |it| {
            self.broker
                .authorizer
                .authorize(self.context.subject(), it, Resource::Cluster)
        };
        let (config, listener) = (self.broker.config(), &*self.context.listener);
        let is_node = !config.is_single_node()
            && config
                .inter_broker_listener()
                .is_ok_and(|it| it.name == listener)
            && has(Operation::ClusterAction)
            && has(Operation::Alter);
        let mut response = ApiVersionsResponse::default();
        if is_node {
            self.become_console_user(principal, host);
            response.unknown_tagged_fields.insert(TAG, Bytes::new());
        } else {
            response.error_code = ResponseError::ClusterAuthorizationFailed.code();
        }
        let bytes =
            api::encode_response(prefix.api_key, VERSION, prefix.correlation_id, &response)?;
        Ok(Some(Reply::Bytes(bytes)))
    }

    fn become_console_user(&mut self, principal: Principal, host: IpAddr) {
        self.is_for_console_user = true;
        self.claims_to_be_node.store(false, Ordering::Relaxed);
        self.context.principal = principal;
        self.context.peer_addr.set_ip(host);
    }
}

fn console_user_in(mut frame: Bytes) -> Option<(Principal, IpAddr)> {
    api::decode_request_header(&mut frame).ok()?;
    let request = api::decode_request::<ApiVersionsRequest>(&mut frame, VERSION).ok()?;
    let (mut principal, host) = on_behalf::read(request.unknown_tagged_fields.get(&TAG)?)?;
    if let Some(lines) = request.unknown_tagged_fields.get(&GROUPS_TAG) {
        principal = principal.with_groups(str::from_utf8(lines).ok()?);
    }
    Some((principal, host))
}

/// Two sockets on loopback that are connected to each other.
fn socket_pair() -> io::Result<[TcpStream; 2]> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let client = std::net::TcpStream::connect(listener.local_addr()?)?;
    let (server, peer) = listener.accept()?;
    if peer != client.local_addr()? {
        return Err(io::Error::other("another program has connected first"));
    }
    let [client, server] = [client, server].map(|socket| {
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        TcpStream::from_std(socket)
    });
    Ok([client?, server?])
}
