//! Slows down the addresses that send wrong secrets.
//!
//! A throttled address waits before its secret is compared, and the port limits its concurrent connections. It is not
//! refused outright, because machines with a right secret may share the address behind NAT.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// How long each application from a throttled address waits.
pub(super) const DELAY: Duration = Duration::from_secs(2);

/// After this many wrong secrets, an address is throttled.
const FREE_FAILURES: u32 = 5;

/// An address is forgiven after this time without a wrong secret.
const MEMORY: Duration = Duration::from_secs(60);

/// The most addresses that are remembered. While there are that many, all addresses are throttled.
const MAX_ADDRESSES: usize = 256;

/// The recent wrong secrets of each address.
#[derive(Default)]
pub(super) struct Throttle(HashMap<IpAddr, Failures>);

struct Failures {
    count: u32,
    last: Instant,
}

impl Throttle {
    pub fn applies_to(&mut self, address: IpAddr, now: Instant) -> bool {
        self.0.retain(|_, failures| now < failures.last + MEMORY);

        self.0.len() >= MAX_ADDRESSES
            || self.0.get(&address).is_some_and(|failures| failures.count >= FREE_FAILURES)
    }

    pub fn count_failure(&mut self, address: IpAddr, now: Instant) {
        if let Some(failures) = self.0.get_mut(&address) {
            failures.count = failures.count.saturating_add(1);
            failures.last = now;
        } else if self.0.len() < MAX_ADDRESSES {
            self.0.insert(address, Failures { count: 1, last: now });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        number.to_be_bytes().into()
    }

    #[test]
    fn one_address_throttles_itself_and_many_throttle_all_for_a_while() {
        let now = Instant::now();
        let mut throttle = Throttle::default();

        for _ in 0..FREE_FAILURES {
            assert!(!throttle.applies_to(address(1), now));
            throttle.count_failure(address(1), now);
        }
        assert!(throttle.applies_to(address(1), now));
        assert!(!throttle.applies_to(address(0), now));

        (2..1000).for_each(|number| throttle.count_failure(address(number), now));
        assert_eq!(throttle.0.len(), MAX_ADDRESSES);
        assert!(throttle.applies_to(address(0), now));
        assert!(!throttle.applies_to(address(1), now + MEMORY));
    }
}
