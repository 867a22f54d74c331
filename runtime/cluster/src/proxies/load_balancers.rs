//! Tells every node where the load balancers listen, so that none of them sends a request on to another in a circle.
//!
//! The tag has one word for each sink, such as `0.0.0.0:80,0.0.0.0:443;external`.

use gossip::{Gossip, Member, Status};
use rutter_core::{BoxFuture, LoadBalancer, LoadBalancers, SinkAccess};
use std::net::SocketAddr;

pub(super) const TAG: &str = "rutter_listens";

/// The longest value. All tags of a member share [`gossip::TAGS_MAX`] bytes, and the others matter more.
const MAX_VALUE: usize = 120;

/// The load balancers among the members.
pub struct AnnouncedLoadBalancers(pub Gossip);

impl LoadBalancers for AnnouncedLoadBalancers {
    fn all(&self) -> Vec<LoadBalancer> {
        self.0.members().borrow().iter().flat_map(read).collect()
    }

    fn changed<'a>(&'a self, known: &'a [LoadBalancer]) -> BoxFuture<'a, ()> {
        let mut members = self.0.members();

        Box::pin(async move {
            while self.all() == known {
                if members.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        })
    }
}

/// The value for the sinks of this node; `None` if it would be empty or too long.
pub(super) fn value<'a>(sinks: impl Iterator<Item = &'a dyn SinkAccess>) -> Option<String> {
    let words = sinks.filter_map(|sink| word(&sink.host_addresses(), &sink.groups()));

    Some(Vec::from_iter(words).join(" ")).filter(|value| (1..=MAX_VALUE).contains(&value.len()))
}

fn word(addresses: &[SocketAddr], groups: &[String]) -> Option<String> {
    let addresses = Vec::from_iter(addresses.iter().map(SocketAddr::to_string));

    (!addresses.is_empty()).then(|| format!("{};{}", addresses.join(","), groups.join(",")))
}

fn read(member: &Member) -> Vec<LoadBalancer> {
    // HAProxy outlives an agent that has failed.
    if member.status == Status::Left {
        return Vec::new();
    }

    let mut sinks = announced(member);
    for sink in &mut sinks {
        // Such an address means another socket on each machine.
        sink.addresses.retain(|address| !address.ip().is_loopback());
    }
    sinks
}

/// The ports for HTTP and HTTPS that a member has announced, as far as other members can connect to them.
pub(super) fn ports(member: &Member) -> Vec<SocketAddr> {
    // A member on loopback is on the same machine as all others.
    let is_reachable =
        |address: &SocketAddr| !address.ip().is_loopback() || member.address.ip().is_loopback();

    announced(member).into_iter().flat_map(|sink| sink.addresses).filter(is_reachable).collect()
}

fn announced(member: &Member) -> Vec<LoadBalancer> {
    let words = member.tags.get(TAG).into_iter().flat_map(|value| value.split(' '));

    let from_outside = |text: &str| match text.parse::<SocketAddr>().ok()? {
        any if any.ip().is_unspecified() => Some(SocketAddr::new(member.address.ip(), any.port())),
        address => Some(address),
    };
    let sinks =
        words.filter_map(|word| word.split_once(';')).map(|(addresses, groups)| LoadBalancer {
            node: member.name.clone(),
            addresses: addresses.split(',').filter_map(from_outside).collect(),
            groups: groups.split(',').map(str::to_owned).collect(),
        });
    sinks.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_reached_at_its_own_address_and_never_on_loopback() {
        let addresses =
            ["0.0.0.0:80", "10.0.0.9:443", "127.0.0.1:81"].map(|it| it.parse().unwrap());
        let value = word(&addresses, &["a".into(), "b".into()]).unwrap();
        let member = |status| Member {
            name: "edge".into(),
            id: 1,
            address: "10.0.0.1:8301".parse().unwrap(),
            tags: [(TAG.to_owned(), value.clone())].into(),
            status,
        };

        let expected = LoadBalancer {
            node: "edge".into(),
            addresses: vec!["10.0.0.1:80".parse().unwrap(), addresses[1]],
            groups: vec!["a".into(), "b".into()],
        };
        assert_eq!(read(&member(Status::Failed)), [expected]);
        assert_eq!(read(&member(Status::Left)), []);
    }
}
