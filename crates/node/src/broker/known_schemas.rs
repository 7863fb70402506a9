//! The schema registry of this broker, as Produce uses it.

use futures_util::future::BoxFuture;
use ottla_schema::State;

pub trait KnownSchemas: Send + Sync {
    /// What this broker has read so far.
    fn known(&self) -> State;

    /// A state with everything that was registered on any broker before this call, or the reason why there is none.
    fn current(&self) -> BoxFuture<'_, Result<State, String>>;
}
