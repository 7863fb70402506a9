//! TBD

pub mod listener;
pub mod console;
pub mod host;
pub mod status_page;
pub mod schema_registry;

