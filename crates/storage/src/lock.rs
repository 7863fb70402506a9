//! Locks that ignore poisoning, for all crates of the workspace.

use std::sync::{LockResult, Mutex, MutexGuard, PoisonError, TryLockError};

pub mod order;

/// Locks `mutex`, even if a thread has panicked while it held the lock. Only for data that is consistent after each
/// single update, so that a panic cannot leave it half changed.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    unpoisoned(mutex.lock())
}

/// As [`lock`], but `None` if another thread holds the lock.
pub fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// As [`lock`], for the result of any other operation on a lock.
pub fn unpoisoned<T>(result: LockResult<T>) -> T {
    result.unwrap_or_else(PoisonError::into_inner)
}
