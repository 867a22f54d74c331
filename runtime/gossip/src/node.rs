//! A running node, as its user sees it.

use crate::attendance::{Attendance, Verdicts};
use crate::counts::Counts;
use crate::event::{EVENT_MAX, Event, EventTooLong};
use crate::introduction::{Affiliation, Expected};
use crate::keyring::{KeyChange, KeyReport, RequestError};
use crate::member::{Member, ProfileError, Tags, check_name, check_tags};
use crate::notice::Notice;
use crate::options::{Options, Sockets};
use crate::shell::{Answerer, Shell, Stopped};
use crate::vivaldi::Coordinate;
use algorithms::sync::lock;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// A running node. Clones refer to the same one. It ends with [`shutdown`](Self::shutdown), or when the last clone is
/// dropped.
#[derive(Clone, Debug)]
pub struct Gossip {
    shell: Arc<Shell>,
    /// Dropped with the last clone, which ends the node's thread.
    running: Arc<Stopped>,
    tags: Arc<Mutex<OwnTags>>,
}

/// The tags of this node, which two independent callers set.
#[derive(Clone, Debug)]
struct OwnTags {
    main: Tags,
    extra: Tags,
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The operating system rejected a socket.
    #[error("cannot use the sockets for gossip")]
    Io(#[from] io::Error),
    /// Other nodes would reject its name or tags.
    #[error(transparent)]
    Profile(#[from] ProfileError),
}

/// Why an address could not be joined. Nothing changed.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The node does not answer.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The node or this one rejected the other; the message says why.
    #[error("{0}")]
    Refused(String),
    /// The node is in the cluster with this ID, which is not that of this one.
    #[error("{1}")]
    OtherCluster(u128, String),
    /// The node is not the expected one.
    #[error("{0}")]
    OtherNode(String),
    /// The address is that of this node.
    #[error("this is the address of the node itself")]
    Itself,
}

/// Starts a node with a thread of its own, so that it responds to others while this process is busy.
pub fn start(options: Options, sockets: Sockets) -> Result<Gossip, StartError> {
    check_name(&options.name)?;
    check_name(&options.datacenter)?;
    check_tags(&options.tags)?;
    let (shell, running) = Shell::start(&options, sockets)?;
    let tags = OwnTags { main: options.tags, extra: Tags::new() };
    Ok(Gossip { shell, running: Arc::new(running), tags: Arc::new(Mutex::new(tags)) })
}

impl Gossip {
    /// All known members by name, with this node.
    ///
    /// With many members, changes are collected for up to 2 s. A list that is held until the next change costs a second one.
    pub fn members(&self) -> watch::Receiver<Arc<Vec<Member>>> {
        self.shell.members()
    }

    /// Says which members report to a server. This node then probes the absent members at once, and declares those
    /// failed that do not respond. `None` ends that, and withdraws all verdicts.
    pub fn set_attendance(&self, attendance: Option<Attendance>) {
        self.shell.with(|protocol, now| protocol.set_attendance(now, attendance));
    }

    /// What follows from [`Gossip::set_attendance`]. Do not call this node while you borrow the value.
    pub fn verdicts(&self) -> watch::Receiver<Verdicts> {
        self.shell.verdicts.subscribe()
    }

    /// Exchanges the state with the node at this address, and so joins its cluster.
    ///
    /// If that node is busy with many others, this one learns the servers and a few members, and the rest within seconds.
    pub async fn join(&self, address: SocketAddr) -> Result<(), JoinError> {
        self.join_expecting(address, &Expected::Anyone).await
    }

    /// The same, if the expected node is there.
    pub async fn join_expecting(
        &self,
        address: SocketAddr,
        expected: &Expected,
    ) -> Result<(), JoinError> {
        self.shell.join(address, expected).await
    }

    /// The cluster of the node at this address, without joining it; `None` if it has none or does not respond.
    pub async fn cluster_at(&self, address: SocketAddr) -> Option<u128> {
        self.shell.cluster_at(address).await
    }

    /// The cluster that this node states.
    pub fn cluster(&self) -> Option<u128> {
        self.shell.affiliation.borrow().cluster
    }

    /// Sets what this node states about its cluster on each connection.
    pub fn set_affiliation(&self, affiliation: Affiliation) {
        self.shell.affiliation.send_replace(affiliation);
    }

    /// Replaces the names and the IDs of the nodes that are shut out. They count as left, and get no connection.
    pub fn exclude<'n>(
        &self,
        names: impl Iterator<Item = &'n str>,
        ids: impl Iterator<Item = u128>,
    ) {
        let names = names.map(str::to_lowercase).collect();
        self.shell.exclude(&crate::shell::Excluded { names, ids: ids.collect() });
    }

    /// Changes whenever another living node has this one's ID: its [`Affiliation::server_address`].
    pub fn duplicate(&self) -> watch::Receiver<String> {
        self.shell.duplicate.subscribe()
    }

    /// Adds the members of the last run as failed ones. They are tried again, and forgotten, like any other.
    pub fn recall(&self, members: Vec<Member>) {
        let is_valid = |it: &Member| check_name(&it.name).and(check_tags(&it.tags)).is_ok();
        let valid = members.into_iter().filter(is_valid);
        self.shell.change(|protocol| valid.for_each(|member| protocol.recall(member)));
    }

    /// Leaves all members and forgets them, so that this node can join others without bringing them along.
    pub fn begin_again(&self) {
        self.shell.begin_again();
    }

    /// The faults of other nodes that this one has seen recently.
    pub fn notices(&self) -> Vec<Notice> {
        self.shell.notices()
    }

    /// Publishes other tags for this node.
    pub fn set_tags(&self, tags: Tags) -> Result<(), ProfileError> {
        self.change_tags(|own| own.main = tags)
    }

    /// Publishes further tags, which [`Gossip::set_tags`] leaves in place.
    pub fn set_extra_tags(&self, tags: Tags) -> Result<(), ProfileError> {
        self.change_tags(|own| own.extra.extend(tags))
    }

    /// Withdraws a tag of [`Gossip::set_extra_tags`], if it is published.
    pub fn remove_extra_tag(&self, name: &str) -> Result<(), ProfileError> {
        if !lock(&self.tags).extra.contains_key(name) {
            return Ok(());
        }

        self.change_tags(|own| own.extra.retain(|known, _| known != name))
    }

    fn change_tags(&self, change: impl FnOnce(&mut OwnTags)) -> Result<(), ProfileError> {
        let mut own = lock(&self.tags);
        let mut changed = own.clone();
        change(&mut changed);

        let mut all = changed.main.clone();
        all.extend(changed.extra.clone());
        check_tags(&all)?;

        self.shell.change(|protocol| protocol.set_tags(all));
        *own = changed;
        Ok(())
    }

    /// Sends an event to all other members, and returns its Lamport time. Nothing confirms that it has arrived.
    pub fn fire(&self, content: Vec<u8>) -> Result<u64, EventTooLong> {
        if content.len() > EVENT_MAX {
            return Err(EventTooLong);
        }
        Ok(self.shell.with(|protocol, now| protocol.fire(now, content)))
    }

    /// The same for a node of another datacenter, so this node gets the event too.
    pub fn fire_for_another(&self, content: Vec<u8>) -> Result<(), EventTooLong> {
        let time = self.fire(content.clone())?;
        self.shell.deliver(Event { time, content });
        Ok(())
    }

    /// Between datacenters: the coordinates of the members that this node has probed, by their ids.
    pub fn coordinates(&self) -> std::collections::BTreeMap<u128, Coordinate> {
        self.shell.coordinates()
    }

    /// Waits for events of other nodes, and returns them in the order of their arrival. Each is returned once, to one
    /// caller; those from before this node joined are not.
    pub async fn events(&self) -> Vec<Event> {
        self.shell.events().await
    }

    /// Begins to compute a network coordinate, and to send it to the members that probe this node.
    pub fn enable_coordinates(&self) {
        self.shell.with(|protocol, _| protocol.enable_coordinates());
    }

    /// The network coordinate of this node, which changes with each measurement; `None` before the first.
    pub fn coordinate(&self) -> watch::Receiver<Option<Coordinate>> {
        self.shell.coordinate()
    }

    /// Begins to exchange messages, if the node was started without.
    pub fn open(&self) {
        self.shell.open();
    }

    /// Makes a failed member one that has left, or one that will fail soon. With `prune`, it is forgotten. Returns false
    /// if no member has this name. A living member stays.
    pub fn force_leave(&self, name: &str, prune: bool) -> bool {
        self.shell.change(|protocol| protocol.force_leave(name, prune))
    }

    /// Announces that this node leaves, and waits until another one has confirmed it, for at most 2 s. Afterwards only
    /// [`shutdown`](Self::shutdown) is useful.
    pub async fn leave(&self) {
        self.shell.leave().await;
    }

    /// Announces that this node goes down but stays a member, and waits up to 2 s for a confirmation. The others do not
    /// declare it failed for `grace_s` seconds; with 0, they do so at once.
    pub async fn announce_downtime(&self, grace_s: u8) {
        self.shell.announce_downtime(grace_s).await;
    }

    /// Lists the keys of all members that are alive. With a change, makes it at each, unless one would refuse it.
    pub async fn manage_keys(&self, change: Option<KeyChange>) -> KeyReport {
        self.shell.manage_keys(change).await
    }

    /// Whether this node has a key.
    pub fn has_key(&self) -> bool {
        !self.shell.keys.is_empty()
    }

    /// Sends a request to all members that are alive, also to this one, and returns their responses.
    pub async fn request_all(
        &self,
        request: Vec<u8>,
    ) -> Vec<(Member, Result<Vec<u8>, RequestError>)> {
        self.shell.send_to_all(request).await
    }

    /// By how many milliseconds the clock of each member that is alive is at least ahead of this node's; negative if it
    /// is behind.
    pub async fn clocks(&self) -> Vec<(Member, Result<i64, RequestError>)> {
        self.shell.read_clocks().await
    }

    /// Sets what answers the requests of [`Gossip::request_all`]; only the first call counts.
    pub fn answer_with(&self, answerer: Answerer) {
        self.shell.answerer.get_or_init(|| answerer);
    }

    /// Sends a request to the living member with this name.
    pub async fn request(&self, name: &str, request: Vec<u8>) -> Result<Vec<u8>, RequestError> {
        self.shell.send_to_named(name, request).await
    }

    /// Sets what answers the requests that start with `topic`. The answerer gets the rest of each request.
    pub fn answer_topic(&self, topic: &'static [u8], answerer: Answerer) {
        lock(&self.shell.topics).insert(topic, answerer);
    }

    /// What this node has counted.
    pub fn counts(&self) -> Counts {
        self.shell.counts()
    }

    /// Ends all tasks and closes the sockets.
    pub async fn shutdown(&self) {
        self.running.stop().await;
    }
}
