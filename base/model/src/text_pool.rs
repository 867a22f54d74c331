//! Lets equal texts of unrelated rows share one allocation, such as the name of a Kubernetes Node in all its Pods.
//!
//! The pool has a fixed number of slots, each with the last text that hashed to it. So it needs no cleaning, and a miss only
//! costs the allocation that the text would have had anyway. No caller can tell a hit from a miss.

#![expect(
    clippy::disallowed_types,
    reason = "nobody waits for this lock, and no result depends on it"
)]

use crate::Text;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Mutex;

const SLOTS: usize = 1 << 15;

/// Longer texts are not kept, which bounds the pool at about 3 MB.
const MAX_LENGTH: usize = 64;

/// It is empty until the first text, so that most commands never pay for it.
static POOL: Mutex<Vec<Text>> = Mutex::new(Vec::new());

impl Text {
    /// The same as [`Text::new`], for a text that many rows are likely to have.
    pub fn pooled(text: &str) -> Text {
        if !(Text::INLINE + 1..=MAX_LENGTH).contains(&text.len()) {
            return Text::new(text);
        }
        // Waiting for another thread would cost more than the allocation.
        let Ok(mut pool) = POOL.try_lock() else { return Text::new(text) };
        pool.resize(SLOTS, Text::EMPTY);

        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(text);
        let slot = &mut pool[hash as usize % SLOTS];
        if slot.as_str() != text {
            *slot = Text::new(text);
        }
        slot.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_text_shares_its_memory_and_a_collision_changes_no_text() {
        for number in 0..=SLOTS {
            let name = format!("ip-{number}.compute.internal");
            let first = Text::pooled(&name);

            assert_eq!(first.as_str(), name);
            assert_eq!(Text::pooled(&name).as_ptr(), first.as_ptr());
        }
    }
}
