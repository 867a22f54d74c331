//! Recognises datagrams that were received before.
//!
//! Each datagram of a run has its own number. A recorded one that is sent again, or one that the network has doubled,
//! is dropped. Datagrams may overtake each other by [`WINDOW`] numbers.

/// How far back numbers are remembered.
const WINDOW: u64 = 128;

/// The latest numbers of a member's run.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Window {
    generation: u64,
    highest: u64,
    /// Bit `n` is set if `highest - n` was received.
    received: u128,
}

impl Window {
    /// Returns whether this number is new, and remembers it. A later run begins again.
    pub(super) fn accept(&mut self, generation: u64, number: u64) -> bool {
        if generation > self.generation || self.received == 0 {
            *self = Window { generation, highest: number, received: 1 };
            return true;
        }
        if generation < self.generation {
            return false;
        }
        if number > self.highest {
            let ahead = u32::try_from(number - self.highest).unwrap_or(u32::MAX);
            self.received = self.received.checked_shl(ahead).unwrap_or(0) | 1;
            self.highest = number;
            return true;
        }
        let behind = self.highest - number;
        let is_new = behind < WINDOW && self.received >> behind & 1 == 0;
        if is_new {
            self.received |= 1 << behind;
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_is_accepted_once_in_any_order() {
        let mut window = Window::default();
        let accepted =
            [5, 5, 7, 6, 6, 7, 200, 73, 72, 73, 201].map(|number| window.accept(1, number));
        let expected = [true, false, true, true, false, false, true, true, false, false, true];
        assert_eq!(accepted, expected);
        assert!(window.accept(2, 0), "a later run begins again");
        assert!(!window.accept(1, 300), "an earlier run is over");
    }
}
