//! Decides whether a machine may found a further datacenter, and what it gets. This module does no I/O.
//!
//! Only the primary invites datacenters, so one log decides who gets a name. Decision 0076.

use super::names::RESERVED_MINUTES;
use super::{PresentServer, Provisions, present_servers, trust};
use crate::authority::AuthoritySetup;
use crate::members::Members;
use crate::protocol::invitations::Granted;
use crate::tags::datacenter;
use catalog::View;
use gossip::{Member, Status};
use model::acl::{Admission, Kind};
use model::authority::{Authority, PeerAuthority};
use model::{Nanos, Tenant};
use rutter_core::SecuringError;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most datacenters that a primary invites. Their roots share one row of the catalog.
const MAX_PEERS: usize = 64;

/// The name is a label in DNS and in certificates (RFC 1035).
const MAX_NAME_BYTES: usize = 63;

/// Why a datacenter cannot be founded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(
        "only the primary datacenter invites further datacenters; run this command on a node of {0}"
    )]
    NotPrimary(String),
    #[error(
        "the server {0} has no port for other datacenters; free port 8302 or set ports.serf_wan, and restart it"
    )]
    NoWanPort(String),
    #[error(
        "{0:?} is no valid datacenter name: use up to {MAX_NAME_BYTES} letters, digits, `-` and `_`, and neither \
         begin nor end with `-`"
    )]
    InvalidName(String),
    #[error(
        "the datacenter {0} already exists: it is this one. To add a machine to it, leave out -datacenter"
    )]
    Own(String),
    #[error(
        "the datacenter {name} already exists. To add a machine to it, run `rutter invite` without -datacenter on one \
         of its nodes. If it is lost, rebuild it with `rutter init -restore`, or free its name with \
         `rutter force-leave -wan {server}`, and likewise for its other servers"
    )]
    Exists { name: String, server: String },
    #[error(
        "that datacenter is shut out; choose another name, or run `rutter operator shut-out -undo {0}`"
    )]
    ShutOut(String),
    #[error(
        "{MAX_PEERS} datacenters were invited, which is the limit; reuse the name of a former datacenter"
    )]
    TooMany,
    #[error(
        "{0} is already founding this datacenter; if that machine never starts, the name is free after \
         {RESERVED_MINUTES} minutes"
    )]
    Reserved(String),
    #[error("the root certificate of the new datacenter is unreadable")]
    UnreadableRoots,
}

impl From<Obstacle> for SecuringError {
    fn from(obstacle: Obstacle) -> SecuringError {
        SecuringError(obstacle.to_string())
    }
}

/// The joined datacenters, as a server of the primary sees them.
pub(super) struct Federation {
    primary: String,
    /// This server's name in the WAN pool.
    server: String,
    pool: Arc<Vec<Member>>,
}

impl Federation {
    /// Fails if this server cannot invite datacenters.
    pub fn of(members: &Members, setup: &AuthoritySetup) -> Result<Federation, Obstacle> {
        if let Some(primary) = &setup.primary {
            return Err(Obstacle::NotPrimary(primary.clone()));
        }

        let wan =
            members.wan.as_ref().ok_or_else(|| Obstacle::NoWanPort(members.own.name.clone()))?;
        Ok(Federation {
            primary: setup.datacenter.clone(),
            server: format!("{}.{}", members.own.name, setup.datacenter),
            pool: Arc::clone(&wan.members().borrow()),
        })
    }

    /// The primary's servers at their WAN addresses.
    pub fn own_servers(&self) -> Vec<PresentServer> {
        let own = self.pool.iter().filter(|member| datacenter(member) == self.primary);
        present_servers(&Vec::from_iter(own.cloned()), &self.server)
    }

    /// Checks that a new datacenter may have this name.
    pub fn check_name(&self, view: &View, name: &str) -> Result<(), Obstacle> {
        let is_plain =
            name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'));
        if !is_plain
            || name.trim_matches('-') != name
            || !(1..=MAX_NAME_BYTES).contains(&name.len())
        {
            return Err(Obstacle::InvalidName(name.to_owned()));
        }
        if name == self.primary {
            return Err(Obstacle::Own(name.to_owned()));
        }

        // A failed datacenter may only be cut off, and a namesake would lock it out for good.
        if let Some(member) = self.pool.iter().find(|it| {
            datacenter(it) == name && matches!(it.status, Status::Alive | Status::Failed)
        }) {
            return Err(Obstacle::Exists { name: name.to_owned(), server: member.name.clone() });
        }

        let Ok(Some(authority)) = view.authority() else { return Ok(()) };
        match authority.peer(name) {
            Some(peer) if peer.is_shut_out => Err(Obstacle::ShutOut(peer.exclusion_name())),
            None if authority.peers.len() >= MAX_PEERS => Err(Obstacle::TooMany),
            _ => Ok(()),
        }
    }

    /// The response for the founder of the datacenter `name`. It has neither a certificate nor a token.
    pub fn grant(&self, view: &View, name: &str, provisions: Provisions) -> Option<Granted> {
        let authority = view.authority().ok()??;

        let mut peers = trusted_roots(authority);
        peers.remove(name);
        peers.insert(self.primary.clone(), authority.roots_pem());

        Some(Granted {
            datacenter: name.to_owned(),
            domain: provisions.domain,
            files: provisions.files.into_iter().collect(),
            backup_secret: provisions.backup_secret.map(|secret| secret.0.to_string()),
            primary: Some(self.primary.clone()),
            wan_addresses: self
                .own_servers()
                .iter()
                .map(|server| server.gossip.to_string())
                .collect(),
            peers,
            ..Granted::default()
        })
    }
}

/// Fails if another machine has just been admitted as the founder, and has not reached the WAN pool yet.
pub(super) fn check_reservation(view: &View, new: &Admission) -> Result<(), Obstacle> {
    let objects = view.acl(Tenant::DEFAULT);
    let Some(row) = objects.get(new.key()) else { return Ok(()) };
    let Some(former) = row.admission().filter(|former| former.digest != new.digest) else {
        return Ok(());
    };

    let is_recent = new.created < former.created.after(Nanos::seconds(60 * RESERVED_MINUTES));
    // The founder's tokens are copied as soon as the datacenters are connected.
    let has_started = objects.all(Kind::Token).any(|copy| {
        copy.modified > row.modified
            && copy.token().is_some_and(|token| token.home == new.grant.datacenter)
    });

    if is_recent && !has_started {
        return Err(Obstacle::Reserved(former.name.to_string()));
    }
    Ok(())
}

/// The CA in a founder's application; `None` in its first application.
pub(super) fn offered_authority(
    name: &str,
    roots: &str,
) -> Result<Option<PeerAuthority>, Obstacle> {
    if roots.is_empty() {
        return Ok(None);
    }

    // The text is encoded anew, because invalid PEM would keep all servers from renewing their certificates.
    let roots: String = trust::certificates(roots).iter().map(pki::Certificate::pem).collect();
    if roots.is_empty() {
        return Err(Obstacle::UnreadableRoots);
    }
    Ok(Some(PeerAuthority { datacenter: name.into(), roots: roots.into(), is_shut_out: false }))
}

/// The roots of the trusted datacenters, by their names.
pub(super) fn trusted_roots(authority: &Authority) -> BTreeMap<String, String> {
    let trusted = authority.peers.iter().filter(|peer| !peer.is_shut_out);
    trusted.map(|peer| (peer.datacenter.to_string(), peer.roots.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::acl::{Change, digest};
    use catalog::{Command, Entry, apply};
    use model::acl::{Grant, InvitedRole, Object};
    use model::{Index, Timestamp};

    fn server(datacenter: &str, status: Status) -> Member {
        let tags = [("dc".to_owned(), datacenter.to_owned())].into();
        Member {
            name: format!("s1.{datacenter}"),
            id: 1,
            address: ([10, 0, 0, 1], 8302).into(),
            tags,
            status,
        }
    }

    fn view_after(command: Command) -> View {
        apply(&View::default(), [(Index(1), Entry::new(Timestamp(1), vec![command]))]).view
    }

    #[test]
    fn a_name_must_be_valid_and_free() {
        let pool = vec![
            server("alive", Status::Alive),
            server("failed", Status::Failed),
            server("left", Status::Left),
            server("left", Status::Leaving),
        ];
        let federation =
            Federation { primary: "dc1".into(), server: String::new(), pool: pool.into() };
        let peers = vec![PeerAuthority {
            datacenter: "sold".into(),
            is_shut_out: true,
            ..PeerAuthority::default()
        }];
        let view = view_after(Command::PutAuthority(
            Authority { peers, ..Authority::default() }.into(),
            Index(0),
        ));

        for (name, expected) in [
            ("eu-west_2", "free"),
            ("left", "free"),
            ("dc1", "it is this one"),
            ("alive", "already exists"),
            ("failed", "force-leave -wan s1.failed"),
            ("sold", "-undo datacenter:sold"),
            ("", "no valid"),
            ("a.b", "no valid"),
            ("a-", "no valid"),
            (&"a".repeat(64), "no valid"),
        ] {
            match federation.check_name(&view, name) {
                Ok(()) => assert_eq!(expected, "free", "{name}"),
                Err(obstacle) => assert!(
                    expected != "free" && obstacle.to_string().contains(expected),
                    "{obstacle}"
                ),
            }
        }
    }

    fn founder(machine: &str, datacenter: &str, minute: u64) -> Admission {
        Admission {
            digest: digest(machine),
            grant: Grant {
                role: InvitedRole::Datacenter,
                datacenter: datacenter.into(),
                ..Grant::default()
            },
            created: Timestamp(minute * 60_000),
            ..Admission::default()
        }
    }

    #[test]
    fn two_machines_cannot_found_one_datacenter_at_once() {
        let first = Object::Admission(founder("a", "dc2", 0).into());
        let view = view_after(Command::Acl(Change::Create(first, None).into()));

        for (machine, datacenter, minute, is_admitted) in [
            ("a", "dc2", 1, true),
            ("b", "dc2", 1, false),
            ("b", "dc3", 1, true),
            ("b", "dc2", 5, true),
        ] {
            let checked = check_reservation(&view, &founder(machine, datacenter, minute));
            assert_eq!(checked.is_ok(), is_admitted, "{machine} {datacenter} {minute}");
        }
    }
}
