//! What the broker tells its operators, and the limits on its memory, which are reported as metrics.
//!
//! The modules, the highest layer first:
//!
//! | Module | Content |
//! |---|---|
//! | `memory_limit` | limits in bytes on what clients can make grow; the owner of a structure reserves before it allocates |
//! | `telemetry` | logging, events, metrics, health checks, the list of problems and the HTTP listener |
//! | `version` | build information |

#[doc(hidden)]
pub mod memory_limit;
pub mod telemetry;
#[doc(hidden)]
pub mod version;

use ottla_config::config;
use ottla_runtime::{clock, computation, expression, platform, shutdown};
use ottla_storage::lock;
