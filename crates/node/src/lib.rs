//! TBD

pub mod connection_handle;
pub mod descriptors;
pub mod user_login;
pub mod broker;
pub mod client_usage;
pub mod faults;
pub mod housekeeping;
pub mod request;

