//! Joins the other servers of this datacenter in the WAN pool, so that one `join -wan` connects two datacenters.
//!
//! A server that is missing from this server's pool is asked for its own list, over the server port. That list has its WAN
//! address. While the join fails, this server *borrows* the other datacenters from the list, because it would otherwise
//! deny that they exist. Requests for them need only their server port.
//!
//! A join does not pass on failed members. So each server is also asked once if it is in the pool, and a datacenter that is
//! down stays borrowed until it returns or the lender gives it up.

use super::pool::ServerWan;
use super::primaries;
use crate::protocol::federation::{Operation, Pool};
use crate::tags::datacenter;
use crate::tags::{ServerTags, in_wan, server_address};
use algorithms::Backoff;
use futures_util::future::{join_all, select_ok};
use gossip::{Expected, Gossip, Member, Status};
use prost::Message;
use rutter_core::{Finding, Reporter};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::debug;
use uuid::Uuid;

/// The first and the longest back-off before servers that are not in the pool are tried again.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Longer than LAN gossip needs to notice a failed server, which is reported otherwise.
const REPORT_DELAY: Duration = Duration::from_secs(15);

/// Marks a borrowed member. It is never borrowed a second time, or two servers could keep an outdated list alive.
const BORROWED_TAG: &str = "rutter_borrowed";

/// Whether a server knows this member only from another server's list.
pub(super) fn is_borrowed(member: &Member) -> bool {
    member.tags.contains_key(BORROWED_TAG)
}

/// Adds borrowed members to a list. A living server also replaces its failed entry.
pub(super) fn merge(members: &mut Vec<Member>, borrowed: impl IntoIterator<Item = Member>) {
    for member in borrowed {
        match members.iter_mut().find(|it| it.name == member.name) {
            Some(known) if known.status == Status::Failed && member.status != Status::Failed => {
                *known = member
            }
            Some(_) => {}
            None => members.push(member),
        }
    }
}

/// A living server of this datacenter that may know datacenters which this server's gossip lacks.
struct Lender {
    member: Member,
    /// Whether this server's pool lists it as alive.
    is_in_pool: bool,
    /// The address in the datacenter's own network, with the port for WAN gossip.
    local_address: SocketAddr,
    /// The members that it knows from its own gossip; `None` if it does not respond.
    pool: Option<Vec<Member>>,
}

/// Runs until gossip ends.
pub(super) async fn run(server: Arc<ServerWan>, lan: Gossip) {
    let wan = server.members.wan.as_ref();
    let mut lan_changes = lan.members();
    let mut wan_changes = wan.unwrap_or(&lan).members();
    let mut pauses = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
    let reporter = Reporter::after(REPORT_DELAY);
    // The IDs of the servers that have been asked, and had nothing to lend.
    let mut settled = BTreeSet::new();

    loop {
        lan_changes.mark_unchanged();
        wan_changes.mark_unchanged();
        if let Some(wan) = wan {
            publish_tags(&server, &lan, wan);
        }

        // Once a cluster has added this server, gossip lists the servers that it can ask.
        let has_cluster = server.access.reader.is_complete();

        let mut lenders = living_peers(&server, &lan);
        settled.retain(|id| lenders.iter().any(|it| it.member.id == *id && it.is_in_pool));
        lenders.retain(|it| !settled.contains(&it.member.id));

        let requests = Vec::from_iter(lenders.iter_mut().map(|it| it.request_pool(&server)));
        join_all(requests).await;
        borrow(&server, &lan, &lenders);
        if has_cluster && !server.remotes.is_known() {
            server.declare_known();
        }

        let exhausted = lenders.extract_if(.., |it| it.has_nothing_to_lend(&server));
        settled.extend(exhausted.map(|it| it.member.id));

        if let Some(wan) = wan {
            let missing = lenders.iter().filter(|it| !it.is_in_pool);
            let joins = Vec::from_iter(missing.map(|it| it.join(&server, wan)));
            reporter.set(join_all(joins).await.into_iter().flatten());
        }

        if lenders.is_empty() {
            pauses.reset();
        }
        let pause = pauses.step();
        let next_change = async {
            // With thousands of agents the members change all the time.
            sleep(FIRST_PAUSE / 4).await;
            tokio::select! {
                changed = lan_changes.changed() => changed,
                changed = wan_changes.changed() => changed,
            }
        };
        tokio::select! {
            changed = next_change => if changed.is_err() { return },
            () = sleep(pause), if !lenders.is_empty() => {}
            () = sleep(FIRST_PAUSE / 4), if !server.remotes.is_known() => {}
        }
    }
}

/// Copies this server's tags into the WAN pool, and adds its primary datacenter.
fn publish_tags(server: &ServerWan, lan: &Gossip, wan: &Gossip) {
    let own = server.members.own.id;
    let Some(lan_tags) = tags_of(own, lan) else { return };

    let mut tags = in_wan(&lan_tags);
    if server.access.reader.view().acl_settings().is_some() {
        let primary = server.remotes.options.primary.as_deref().unwrap_or(server.own_name());
        tags.insert(primaries::TAG.to_owned(), primary.to_owned());
    }
    if tags_of(own, wan).as_ref() == Some(&tags) {
        return;
    }

    // If the tags are too long with the primary's name, the others still need the rest.
    if wan.set_tags(tags).is_err()
        && tags_of(own, wan) != Some(in_wan(&lan_tags))
        && let Err(error) = wan.set_tags(in_wan(&lan_tags))
    {
        debug!(%error, "tags not published in the WAN pool");
    }
}

fn tags_of(id: u128, gossip: &Gossip) -> Option<gossip::Tags> {
    gossip.members().borrow().iter().find(|it| it.id == id).map(|it| it.tags.clone())
}

fn living_peers(server: &ServerWan, lan: &Gossip) -> Vec<Lender> {
    let local = Arc::clone(&lan.members().borrow());
    let pool = server.gossiped();

    let mut peers = Vec::new();
    for member in local.iter().filter(|it| is_living_peer(server, it)) {
        let is_in_pool = pool.iter().any(|it| it.id == member.id && it.status == Status::Alive);
        if let Some(port) = wan_port(member) {
            let local_address = SocketAddr::new(member.address.ip(), port);
            peers.push(Lender { member: member.clone(), is_in_pool, local_address, pool: None });
        }
    }
    peers
}

/// Whether a LAN member is another server that is alive and gossips with other datacenters.
fn is_living_peer(server: &ServerWan, member: &Member) -> bool {
    member.status == Status::Alive
        && member.id != server.members.own.id
        && wan_port(member).is_some()
}

/// The port on which a member gossips with other datacenters, if it does.
fn wan_port(member: &Member) -> Option<u16> {
    let port = member.tags.get("wan_join_port")?.parse().ok()?;
    (port != 0).then_some(port)
}

/// Replaces the borrowed members by the servers of other datacenters that the lenders know.
fn borrow(server: &ServerWan, lan: &Gossip, lenders: &[Lender]) {
    let mut borrowed = Vec::new();
    for lender in lenders {
        merge(&mut borrowed, lender.offer(server));
    }
    for member in &mut borrowed {
        member.tags.insert(BORROWED_TAG.to_owned(), String::new());

        // The list lacks the IDs, by which a connection verifies that it has reached the right server.
        let id = member.tags.get("id").and_then(|id| Uuid::parse_str(id).ok());
        member.id = id.unwrap_or_default().as_u128();
    }

    // The other datacenters do not vanish because the servers that knew them are silent or have failed.
    let has_peers = lan.members().borrow().iter().any(|it| is_living_peer(server, it));
    let have_all_responded = has_peers && lenders.iter().all(|it| it.pool.is_some());
    if have_all_responded || !borrowed.is_empty() {
        server.set_borrowed(borrowed);
    }
}

impl Lender {
    /// The servers of other datacenters that are worth borrowing from it.
    fn offer(&self, server: &ServerWan) -> Vec<Member> {
        let mut offer = self.pool.clone().unwrap_or_default();
        offer.retain(|member| datacenter(member) != server.own_name());

        if self.is_in_pool {
            let gossiped = server.gossiped();
            let known = BTreeSet::from_iter(gossiped.iter().map(datacenter));
            offer.retain(|member| {
                member.status != Status::Left && !known.contains(datacenter(member))
            });
        }
        offer
    }

    fn has_nothing_to_lend(&self, server: &ServerWan) -> bool {
        self.is_in_pool && self.pool.is_some() && self.offer(server).is_empty()
    }

    async fn request_pool(&mut self, server: &ServerWan) {
        let Some(tags) = ServerTags::of(&self.member) else { return };
        let target =
            consensus::Server { id: tags.log, address: server_address(&self.member, &tags) };

        if let Some(response) = server.request(target, Operation::Members(())).await
            && response.failure.is_none()
            && let Ok(pool) = Pool::decode(response.bytes)
        {
            let members = pool.members.iter().filter_map(|it| it.member());
            self.pool = Some(members.filter(|it| !is_borrowed(it)).collect());
        }
    }

    /// Joins the server. Returns a finding if that fails and there are other datacenters.
    async fn join(&self, server: &ServerWan, wan: &Gossip) -> Option<Finding> {
        let advertised = living_address(self.pool.as_deref().unwrap_or_default(), &self.member);

        // Behind NAT, the advertised address may work only from other sites.
        let mut addresses = vec![self.local_address];
        addresses.extend(advertised.filter(|it| *it != self.local_address));

        let expected = Expected::Exactly(self.member.id);
        let joins =
            Vec::from_iter(addresses.iter().map(|at| Box::pin(wan.join_expecting(*at, &expected))));
        let error = select_ok(joins).await.err()?;

        let node = &self.member.name;
        debug!(node, %error, "server not joined in the WAN pool");
        if server.remotes.remotes().is_empty() || self.lists_former_address_of(server) {
            return None;
        }

        let address = advertised.unwrap_or(self.local_address);
        Some(super::problem(
            format!("it cannot join the server {node} at {address} in the WAN pool: {error}"),
            "allow UDP and TCP between the WAN addresses of all servers, also within a datacenter",
        ))
    }

    /// A server that has moved is rejected until its earlier run has failed, which needs no operator.
    fn lists_former_address_of(&self, server: &ServerWan) -> bool {
        let own = &server.members.own;
        let listed = living_address(self.pool.as_deref().unwrap_or_default(), own);
        listed.is_some() && listed != living_address(&server.gossiped(), own)
    }
}

/// The address at which a pool lists a server of this datacenter as alive.
fn living_address(pool: &[Member], server: &Member) -> Option<SocketAddr> {
    let name = format!("{}.{}", server.name, datacenter(server));
    pool.iter().find(|it| it.name == name && it.status == Status::Alive).map(|it| it.address)
}
