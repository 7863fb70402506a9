//! Finds the quota that applies to a client, by user and client id in eight levels of precedence (KIP-55,
//! `ClientQuotaManager`).

use std::collections::HashMap;
use std::net::IpAddr;

use ottla_metadata::image::{ClientQuotaEntity, ClientQuotasImage};

/// Quota types. If two have the same throttle time, the later one is reported, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum QuotaKind {
    /// `producer_byte_rate`: bytes of Produce requests per second.
    Produce,
    /// `consumer_byte_rate`: bytes of Fetch responses per second.
    Fetch,
    /// `controller_mutation_rate`: partitions created and deleted per second.
    ControllerMutation,
    /// `request_percentage`: time on the broker's threads, as a percentage of one thread.
    Request,
}

impl QuotaKind {
    /// All types, in the order of their discriminants.
    pub const ALL: [Self; 4] = [
        Self::Produce,
        Self::Fetch,
        Self::ControllerMutation,
        Self::Request,
    ];

    /// The name in metrics (`QuotaType`).
    pub fn name(self) -> &'static str {
        match self {
            Self::Produce => "Produce",
            Self::Fetch => "Fetch",
            Self::ControllerMutation => "ControllerMutation",
            Self::Request => "Request",
        }
    }

    /// The key in quota records (`QuotaConfig`).
    pub fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::ControllerMutation => "controller_mutation_rate",
            Self::Request => "request_percentage",
        }
    }
}

/// The key of the connection rate quota for an IP address in quota records.
const CONNECTION_CREATION_RATE: &str = "connection_creation_rate";

/// Clients whose ids begin with the same bytes, this many, share a default quota. Each id that is measured takes memory.
const MAX_CLIENT_ID: usize = 1024;

/// The client of a request.
#[derive(Clone, Copy, Debug)]
pub struct QuotaClient<'a> {
    /// The name of its principal.
    pub user: &'a str,
    /// Its `client.id`; empty if there is none.
    pub client_id: &'a str,
}

/// The clients that share a quota, as labelled in metrics. Fields that the quota does not distinguish are empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity {
    /// The user; empty if the quota only depends on the client id.
    pub user: Box<str>,
    /// The client id; empty if the quota only depends on the user.
    pub client_id: Box<str>,
}

/// The quotas of one type, by level of precedence.
#[derive(Debug, Default, PartialEq)]
pub struct Levels {
    users: HashMap<Box<str>, Level>,
    default_user: Level,
    clients: Level,
}

/// Quotas for one user, for the default user, or independent of the user.
#[derive(Debug, Default, PartialEq)]
struct Level {
    clients: HashMap<Box<str>, f64>,
    default_client: Option<f64>,
    /// For all clients of the user together; always `None` if independent of the user.
    all_clients: Option<f64>,
}

impl Level {
    /// The quota for a client id, and the id by which it is measured. Clients without an id have no quota by client id.
    fn client<'a>(&self, client_id: &'a str) -> Option<(&'a str, f64)> {
        if client_id.is_empty() {
            return None;
        }
        match self.clients.get(client_id) {
            Some(value) => Some((client_id, *value)),
            None => {
                let end = client_id.floor_char_boundary(MAX_CLIENT_ID);
                Some((&client_id[..end], self.default_client?))
            }
        }
    }

    fn set(&mut self, client_id: Option<Option<&str>>, value: f64) {
        match client_id {
            Some(Some(id)) => drop(self.clients.insert(id.into(), value)),
            Some(None) => self.default_client = Some(value),
            None => self.all_clients = Some(value),
        }
    }
}

impl Levels {
    /// The most specific quota for `client`, and the entity that shares it. The user takes precedence over the client
    /// id, and a name over the default.
    pub fn find(&self, client: &QuotaClient<'_>) -> Option<(QuotaEntity, f64)> {
        let QuotaClient { user, client_id } = *client;
        for level in [self.users.get(user), Some(&self.default_user)] {
            let Some(level) = level else { continue };
            if let Some((client_id, value)) = level.client(client_id) {
                return Some((QuotaEntity::new(user, client_id), value));
            }
            if let Some(value) = level.all_clients {
                return Some((QuotaEntity::new(user, ""), value));
            }
        }
        let (client_id, value) = self.clients.client(client_id)?;
        Some((QuotaEntity::new("", client_id), value))
    }

    fn set(&mut self, user: Option<Option<&str>>, client_id: Option<Option<&str>>, value: f64) {
        let level = match user {
            Some(Some(name)) => self.users.entry(name.into()).or_default(),
            Some(None) => &mut self.default_user,
            None => &mut self.clients,
        };
        level.set(client_id, value);
    }
}

impl QuotaEntity {
    fn new(user: &str, client_id: &str) -> Self {
        Self {
            user: user.into(),
            client_id: client_id.into(),
        }
    }

    /// A client of this entity, for finding the quota that applies to it now.
    pub fn client(&self) -> QuotaClient<'_> {
        QuotaClient {
            user: &self.user,
            client_id: &self.client_id,
        }
    }
}

/// All quotas of the cluster, indexed for lookup.
#[derive(Debug, Default, PartialEq)]
pub struct QuotaIndex {
    levels: [Option<Levels>; QuotaKind::ALL.len()],
    addresses: HashMap<IpAddr, f64>,
    default_address: Option<f64>,
}

impl QuotaIndex {
    /// Builds the index. Unknown entity types and keys are ignored.
    pub fn new(image: &ClientQuotasImage) -> Self {
        let mut index = Self::default();
        for (entity, values) in image.entities() {
            for (key, value) in values {
                index.add(entity, key, *value);
            }
        }
        index
    }

    fn add(&mut self, entity: &ClientQuotaEntity, key: &str, value: f64) {
        if let Some(ip) = entity.part(ClientQuotaEntity::IP) {
            if key == CONNECTION_CREATION_RATE {
                self.add_address(ip, value);
            }
            return;
        }
        let user = entity.part(ClientQuotaEntity::USER);
        let client_id = entity.part(ClientQuotaEntity::CLIENT_ID);
        let kind = QuotaKind::ALL.into_iter().find(|kind| kind.key() == key);
        if let Some(kind) = kind
            && (user.is_some() || client_id.is_some())
        {
            let levels = self.levels[kind as usize].get_or_insert_default();
            levels.set(user, client_id, value);
        }
    }

    fn add_address(&mut self, ip: Option<&str>, rate: f64) {
        match ip.map(str::parse::<IpAddr>) {
            None => self.default_address = Some(rate),
            Some(Ok(ip)) => drop(self.addresses.insert(ip.to_canonical(), rate)),
            // AlterClientQuotas accepts resolvable host names, but connections can only be matched by address.
            Some(Err(_)) => {}
        }
    }

    /// Whether there are no quotas at all.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The quotas of type `kind`; `None` if there are none.
    pub fn levels(&self, kind: QuotaKind) -> Option<&Levels> {
        self.levels[kind as usize].as_ref()
    }

    /// The number of connections that `ip` may open per second; `None` for no limit.
    pub fn connection_rate(&self, ip: IpAddr) -> Option<f64> {
        let of_ip = self.addresses.get(&ip.to_canonical()).copied();
        of_ip.or(self.default_address)
    }
}

#[cfg(test)]
mod tests;
