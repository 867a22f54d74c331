//! Locks that stay usable after a panic.
//!
//! A panic in one request or task must not spread to all others that share a lock with it. In return, code that holds such
//! a lock must leave the value valid at every point where it can panic.

use std::sync::{LockResult, Mutex, MutexGuard, PoisonError};

/// Locks a mutex, even if a thread has panicked while holding it.
#[inline]
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    ignore_poison(mutex.lock())
}

/// Does the same as [`lock`] for other kinds of access, such as `RwLock::read` or `Mutex::get_mut`.
#[inline]
pub fn ignore_poison<T>(result: LockResult<T>) -> T {
    result.unwrap_or_else(PoisonError::into_inner)
}
