//! Tests of the log through the public API, with real files in a temporary directory.

#[cfg(test)]
mod append_time;
#[cfg(test)]
mod cached;
#[cfg(test)]
mod close;
#[cfg(test)]
mod compaction;
#[cfg(test)]
mod concurrency;
#[cfg(test)]
mod crash;
#[cfg(test)]
mod derived;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod follower;
#[cfg(test)]
mod formats;
#[cfg(test)]
mod future_logs;
#[cfg(test)]
mod hostile;
#[cfg(test)]
mod inherited;
#[cfg(test)]
mod inspect;
#[cfg(test)]
mod journal;
#[cfg(test)]
mod kept_tail;
#[cfg(test)]
mod layout;
#[cfg(test)]
mod legacy;
#[cfg(test)]
mod manager;
#[cfg(test)]
mod model;
#[cfg(test)]
mod power_cuts;
#[cfg(test)]
mod record_count;
#[cfg(test)]
mod recovery;
#[cfg(test)]
mod removed;
#[cfg(test)]
mod retention;
#[cfg(test)]
mod scrub;
#[cfg(test)]
mod slice_batches;
#[cfg(test)]
mod support;
#[cfg(test)]
mod timestamps;
#[cfg(test)]
mod trash;
#[cfg(test)]
mod unopened;
