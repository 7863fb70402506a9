//! What every part of the broker needs in order to run: clocks, tasks, the shutdown signal and system calls.
//!
//! The modules, the highest layer first:
//!
//! | Module | Content |
//! |---|---|
//! | `shutdown` | the shutdown signal |
//! | `expression` | regular expressions from clients |
//! | `computation` | long computations, during which another thread takes over the runtime's tasks; one copy of the code that starts tasks; sorted lists; waking tasks from other threads |
//! | `clock` | time sources |
//! | `platform` | the calls for sockets and processes that only Linux has, each with a portable alternative |
//! | `logging` | the macros with which the crates write to the log |

pub mod clock;
pub mod computation;
pub mod expression;
pub mod logging;
pub mod platform;
pub mod shutdown;
