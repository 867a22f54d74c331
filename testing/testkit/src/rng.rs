//! Pseudo-random numbers that repeat with their seed, so that a failed run can be repeated.
//!
//! Seeds are recorded in tests, in the docs and in reports of faults, so the numbers of a seed must never change. That is
//! why they do not come from a library.

const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
const XORSHIFT_MULTIPLIER: u64 = 0x2545_f491_4f6c_dd1d;

/// A seeded generator.
#[derive(Debug, Clone)]
pub struct Rng {
    state: u64,
    sequence: Sequence,
}

#[derive(Debug, Clone, Copy)]
enum Sequence {
    Xorshift64Star,
    SplitMix64,
}

impl Rng {
    /// The generator for a seed. Different seeds give unrelated numbers.
    pub fn new(seed: u64) -> Rng {
        // A state of zero would never change.
        let state = (seed.wrapping_mul(GOLDEN_RATIO) ^ XORSHIFT_MULTIPLIER) | 1;

        let mut rng = Rng { state, sequence: Sequence::Xorshift64Star };
        rng.next();
        rng
    }

    /// The generator for seeds that were chosen with SplitMix64, such as those of the catalog's random logs.
    pub fn split_mix(seed: u64) -> Rng {
        Rng { state: seed, sequence: Sequence::SplitMix64 }
    }

    /// The next 64 bits.
    #[expect(clippy::should_implement_trait, reason = "it never ends, so it is no iterator")]
    pub fn next(&mut self) -> u64 {
        match self.sequence {
            Sequence::Xorshift64Star => {
                self.state ^= self.state >> 12;
                self.state ^= self.state << 25;
                self.state ^= self.state >> 27;
                self.state.wrapping_mul(XORSHIFT_MULTIPLIER)
            }
            Sequence::SplitMix64 => {
                self.state = self.state.wrapping_add(GOLDEN_RATIO);
                let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
                let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
                mixed ^ (mixed >> 31)
            }
        }
    }

    /// A number below `limit`, which is not zero.
    pub fn below(&mut self, limit: u64) -> u64 {
        match self.sequence {
            // Its lowest bits are weak.
            Sequence::Xorshift64Star => (self.next() >> 11) % limit,
            Sequence::SplitMix64 => self.next() % limit,
        }
    }

    /// True in one of so many cases.
    pub fn one_in(&mut self, cases: u64) -> bool {
        self.below(cases) == 0
    }

    /// One of the choices, of which there is at least one.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    /// Puts the items in a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_seeds_keep_their_numbers() {
        for (mut rng, bits, numbers) in [
            (Rng::new(0), 0xbedaf65d8707906e, [790330, 27368, 317172]),
            (Rng::new(1), 0xbeb1b408fc3f25c4, [531579, 487419, 634088]),
            (Rng::new(986078), 0x48638a61968fbe5d, [229987, 199789, 51277]),
            (Rng::split_mix(0), 0xe220a8397b1dcdaf, [355700, 545679, 542444]),
            (Rng::split_mix(12), 0x943ff9fc99de8f03, [222807, 844398, 521737]),
        ] {
            assert_eq!(rng.next(), bits);
            assert_eq!(numbers.map(|_| rng.below(1_000_000)), numbers);
        }
    }

    #[test]
    fn a_shuffle_reaches_every_order() {
        let mut rng = Rng::new(1);
        let mut orders = std::collections::BTreeSet::new();

        for _ in 0..100 {
            let mut order = [1, 2, 3];
            rng.shuffle(&mut order);
            orders.insert(order);
        }

        assert_eq!(orders.len(), 6);
    }
}
