//! The table of configuration keys, and typed settings from files, the environment and the command line.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Which settings for protection are refused? | `config/protection.rs` and `config/unapplied.rs` at the start, `config/dynamic_protection.rs` later |
//! | Which settings follow from `controller.quorum.voters`? | `config/voter_list.rs` |
//! | Which settings follow from the memory of a container? | `config/memory_budget.rs`; `config/control_group.rs` finds the limit |

pub mod config;
