//! The addresses of hosts that are known by name.
//!
//! Masters and agents are usually known by address. Names are looked up in the background, and the last addresses stay
//! valid while a name cannot be resolved.

use model::Text;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// How long addresses are used before the name is looked up again.
const FRESH: Duration = Duration::from_secs(300);
/// How long to wait before a name that could not be resolved is looked up again.
const RETRY: Duration = Duration::from_secs(5);
/// The most names that are kept.
const MAX_HOSTS: usize = 20_000;
/// The longest name that DNS can carry, without its last dot.
const MAX_NAME: usize = 253;

/// The hosts that are known by name.
#[derive(Debug, Default)]
pub struct Hosts {
    names: BTreeMap<Text, Host>,
    /// No lookup is due before this time.
    next_due: Option<Duration>,
}

#[derive(Debug, Default)]
struct Host {
    addresses: Vec<IpAddr>,
    /// When the next lookup is due; `None` while one is under way, and for text that is no host name.
    due: Option<Duration>,
    /// The error of the last lookup.
    error: Option<String>,
    /// Whether a lookup has ended, or none is needed.
    is_known: bool,
    /// Whether the host was requested since names were last removed.
    is_used: bool,
}

impl Hosts {
    /// The addresses of a host, which is an address itself or a name. Those of a new name are not known yet.
    pub fn addresses(&mut self, host: &Text) -> Vec<IpAddr> {
        if host.is_empty() {
            return Vec::new();
        }
        if let Ok(ip) = host.parse() {
            return vec![ip];
        }
        if self.names.len() >= MAX_HOSTS && !self.names.contains_key(host) {
            return Vec::new();
        }
        // Other text is never looked up, so that no resolver receives it.
        let first = || match is_host_name(host) {
            true => Host { due: Some(Duration::ZERO), ..Host::default() },
            false => {
                let error = Some("this is no host name".to_owned());
                Host { error, is_known: true, ..Host::default() }
            }
        };
        let known = self.names.entry(host.clone()).or_insert_with(first);
        known.is_used = true;
        self.next_due = self.next_due.into_iter().chain(known.due).min();
        known.addresses.clone()
    }

    /// Uses the addresses that an earlier reader had for a name, until a lookup succeeds.
    pub fn assume(&mut self, host: &Text, addresses: &[IpAddr]) {
        if self.addresses(host).is_empty()
            && let Some(known) = self.names.get_mut(host)
        {
            known.addresses = addresses.to_vec();
        }
    }

    /// Removes the names that were not requested since the last call.
    pub fn forget_unused(&mut self) {
        self.names.retain(|_, host| std::mem::take(&mut host.is_used));
        self.next_due = self.names.values().filter_map(|host| host.due).min();
    }

    /// The names that are to be looked up now.
    pub fn due(&mut self, now: Duration) -> Vec<Text> {
        if self.next_due.is_none_or(|next| now < next) {
            return Vec::new();
        }
        let due = self.names.iter_mut().filter(|(_, host)| host.due.is_some_and(|due| due <= now));
        let due = due.map(|(name, host)| {
            host.due = None;
            name.clone()
        });
        let due = due.collect();
        self.next_due = self.names.values().filter_map(|host| host.due).min();
        due
    }

    /// Notes the result of a lookup; returns whether the addresses changed.
    pub(crate) fn found(
        &mut self,
        name: &Text,
        result: Result<Vec<IpAddr>, String>,
        now: Duration,
    ) -> bool {
        let Some(host) = self.names.get_mut(name) else { return false };
        let was_known = std::mem::replace(&mut host.is_known, true);
        host.due = Some(now + if result.is_ok() { FRESH } else { RETRY });
        self.next_due = self.next_due.into_iter().chain(host.due).min();
        match result {
            Ok(mut addresses) => {
                // Resolvers rotate the addresses of a name.
                addresses.sort_unstable();
                addresses.dedup();

                let is_new = host.addresses != addresses;
                host.addresses = addresses;
                host.error.take().is_some() || is_new
            }
            Err(error) => {
                host.error = Some(error);
                !was_known
            }
        }
    }

    /// Whether the first lookup of any name has not ended yet.
    pub fn is_pending(&self) -> bool {
        self.names.values().any(|host| !host.is_known)
    }

    /// When the next lookup is due.
    pub fn next_due(&self) -> Option<Duration> {
        self.next_due
    }

    /// Why a name cannot be resolved.
    pub fn error(&self, name: &Text) -> Option<&str> {
        self.names.get(name)?.error.as_deref()
    }

    /// The names that cannot be resolved, with the error.
    pub fn unresolved(&self) -> impl Iterator<Item = (&Text, &str)> {
        self.names.iter().filter_map(|(name, host)| Some((name, host.error.as_deref()?)))
    }
}

fn is_host_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    text.trim_end_matches('.').len() <= MAX_NAME && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().expect(text)
    }

    #[test]
    fn text_that_is_no_host_name_is_reported_and_never_looked_up() {
        for name in ["a b", "db1\n", "<b>", "d\u{fc}", &"a".repeat(MAX_NAME + 1)] {
            let mut hosts = Hosts::default();
            let name = Text::new(name);
            assert!(hosts.addresses(&name).is_empty() && !hosts.is_pending(), "{name}");
            assert_eq!(hosts.unresolved().count(), 1, "{name}");
            assert_eq!((hosts.due(FRESH), hosts.next_due()), (vec![], None), "{name}");
        }
        let mut hosts = Hosts::default();
        hosts.addresses(&"Db_1.rack-2.example.".into());
        assert_eq!(hosts.due(Duration::ZERO).len(), 1);
    }

    #[test]
    fn a_name_is_looked_up_when_it_is_new_and_later_again() {
        let mut hosts = Hosts::default();
        let name = Text::new("db1");
        assert_eq!(hosts.addresses(&"10.0.0.5".into()), [ip("10.0.0.5")]);
        assert!(hosts.addresses(&name).is_empty() && hosts.is_pending());
        assert_eq!(hosts.due(Duration::ZERO), ["db1"]);
        assert!(hosts.due(FRESH).is_empty(), "a lookup is under way");
        assert!(hosts.found(&name, Ok(vec![ip("10.0.0.7"), ip("10.0.0.6")]), Duration::ZERO));
        assert_eq!(hosts.addresses(&name), [ip("10.0.0.6"), ip("10.0.0.7")]);
        assert!(!hosts.is_pending());
        assert_eq!(hosts.due(FRESH), ["db1"]);
        assert!(!hosts.found(&name, Ok(vec![ip("10.0.0.6"), ip("10.0.0.7")]), FRESH), "rotated");
    }

    #[test]
    fn a_name_that_is_no_longer_resolved_keeps_its_addresses() {
        let mut hosts = Hosts::default();
        let name = Text::new("db1");
        hosts.addresses(&name);
        hosts.due(Duration::ZERO);
        hosts.found(&name, Ok(vec![ip("10.0.0.6")]), Duration::ZERO);
        hosts.due(FRESH);
        assert!(!hosts.found(&name, Err("no such host".to_owned()), FRESH));
        assert_eq!(hosts.addresses(&name), [ip("10.0.0.6")]);
        assert_eq!(hosts.unresolved().collect::<Vec<_>>(), [(&name, "no such host")]);
        assert_eq!(hosts.next_due(), Some(FRESH + RETRY));
        assert!(hosts.found(&name, Ok(vec![ip("10.0.0.7")]), FRESH + RETRY));
        assert_eq!((hosts.addresses(&name), hosts.unresolved().count()), (vec![ip("10.0.0.7")], 0));
    }

    #[test]
    fn an_unused_name_is_removed() {
        let mut hosts = Hosts::default();
        let name = Text::new("db1");
        hosts.addresses(&name);
        hosts.due(Duration::ZERO);
        hosts.found(&name, Err("no such host".to_owned()), Duration::ZERO);
        hosts.forget_unused();
        assert_eq!(hosts.unresolved().count(), 1);
        hosts.forget_unused();
        assert_eq!((hosts.unresolved().count(), hosts.next_due()), (0, None));
    }
}
