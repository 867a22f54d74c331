//! The rows that a client agent holds, and for how long.
//!
//! An *interest* is a set of rows that is requested and held together, for example the instances of one service.
//!
//! Readers do not record what they use, so that a DNS answer costs the same as on a server. Instead, a sweep hides
//! all interests from the views, while their rows stay up to date. The next reader finds its rows not held and requests
//! them, which shows them again without a server. What is still hidden at the next sweep is released.
//!
//! A *pinned* interest is never hidden. An interest is *covered* if other held interests already include all its rows.
//!
//! Large interests are fetched only while there is room for them. If rows grow beyond the limit, the largest are released.

use super::comeback::{self, Comeback, Withheld};
use super::journal::Journal;
use crate::machine::Published;
use crate::protocol::agents::MAX_SHOWN;
use bytes::Bytes;
use catalog::{Acl, Changes, Interest, Interests, Replica, Touched};
use model::Tenant;
use std::cmp::Reverse;
use std::sync::Arc;

/// From this many interests on, all instances of another datacenter are fetched at once, which saves round trips.
const MANY: usize = 1024;

/// The secrets of tokens, which a server sends only while ACLs are disabled. They are never saved.
pub(super) const SECRETS: Interest = Interest::Secrets(Tenant::DEFAULT);

/// The rows and the interests of an agent.
pub(super) struct Cache {
    pub replica: Replica,
    /// The cluster that the rows are from.
    pub cluster: Bytes,
    /// Grows with each change of the rows or of the interests that needed them, which must then be saved.
    pub version: u64,
    /// What has changed since the rows were saved.
    pub journal: Journal,
    /// The covered interests that were added locally, and that the next request must report to the server.
    pub added: Vec<Interest>,
    /// See [`crate::DatacenterOptions::translates`].
    pub translates: bool,
    /// `None` unless these rows are from the datacenter in which this node is a member.
    pub comeback: Option<Comeback>,
    pub withheld: Withheld,
    /// The most bytes of rows that are not pinned.
    max_bytes: u64,
    /// The bytes of pinned rows, as [`Cache::shrink`] has estimated them last.
    pinned_bytes: u64,
    acl: Acl,
    published: Arc<Published>,
    /// The interests that readers find in the view. The replica also has the hidden ones.
    shown: Interests,
    /// The interests that are held although nobody reads them.
    pinned: Interests,
}

impl Cache {
    /// Publishes a view without rows.
    pub fn new(acl: Acl, published: Arc<Published>, pinned: Interests, max_bytes: u64) -> Cache {
        let cache = Cache {
            replica: Replica::default(),
            cluster: Bytes::new(),
            version: 0,
            journal: Journal::default(),
            added: Vec::new(),
            translates: false,
            comeback: None,
            withheld: Withheld::default(),
            max_bytes,
            pinned_bytes: 0,
            acl,
            published,
            shown: Interests::default(),
            pinned,
        };

        cache.publish(&Touched::everything());
        cache
    }

    /// Adds interests that no sweep hides.
    pub fn pin(&mut self, interests: &Interests) {
        for interest in interests.iter() {
            self.pinned.insert(interest.clone());
        }
    }

    /// The pinned interests that are not shown yet.
    pub fn missing(&self) -> impl Iterator<Item = &Interest> {
        self.pinned.iter().filter(|interest| !self.shown.contains(interest))
    }

    /// Whether a sweep is needed to make room.
    pub fn is_full(&self) -> bool {
        self.shown.len() >= MAX_SHOWN
    }

    /// Whether an interest is pinned, so that no sweep hides it.
    pub fn is_pinned(&self, interest: &Interest) -> bool {
        self.pinned.contains(interest)
    }

    /// The most bytes that the rows of a further interest may have.
    pub fn room_for(&self, interest: &Interest) -> u64 {
        if self.pinned.cover(interest) {
            return u64::MAX;
        }
        (self.max_bytes + self.pinned_bytes).saturating_sub(self.replica.bytes())
    }

    /// The interest to request in place of this one.
    ///
    /// The names of services can be read from all instances. So the instances are requested instead if all of them
    /// are held anyway.
    pub fn available(&self, interest: Interest) -> Interest {
        let held = self.replica.interests();
        match interest {
            Interest::ServiceNames(tenant)
                if !held.contains(&interest) && self.replica.covers(&interest) =>
            {
                Interest::Services(tenant)
            }
            other => other,
        }
    }

    /// The interest to request from another datacenter in place of this one. Once [`MANY`] interests are held, a single
    /// service or node is widened to the whole registry.
    pub fn widened(&self, interest: Interest) -> Interest {
        let registry = match &interest {
            Interest::Service(key) => Interest::Registry(key.tenant),
            Interest::Node(key) => Interest::Registry(key.tenant),
            _ => return interest,
        };

        let held = self.replica.interests();
        let is_wide = held.contains(&registry) || (held.len() >= MANY && !held.cover(&interest));
        if is_wide { registry } else { interest }
    }

    /// Shows an interest if its rows are here; returns whether they are.
    pub fn show(&mut self, interest: &Interest) -> bool {
        if self.shown.contains(interest) {
            return true;
        }

        let is_new = !self.replica.interests().contains(interest);
        if is_new && self.is_full() {
            // Without a server there is no sweep to make room. If the held interests cover this one,
            // show all of those instead of adding another. `add_covered` would add it, so it is called on a copy.
            let all = self.replica.interests().clone();
            let covers = self.replica.clone().add_covered(interest);
            if covers {
                self.shown = all;
                self.publish(&Touched::everything());
            }
            return covers;
        }

        if !self.replica.add_covered(interest) {
            return false;
        }
        if is_new {
            self.added.push(interest.clone());
            self.journal.note_covered(interest);
        }
        self.publish_with(Touched::default(), std::slice::from_ref(interest));
        true
    }

    /// Applies the changes from a server, which include the rows of the `fetched` interests, and shows those interests.
    pub fn apply(&mut self, mut changes: Changes, fetched: &[Interest]) {
        if self.translates {
            changes.use_wan_addresses();
        }

        // A heartbeat only moves the position, which the next change states again. So it is not saved, unless it changes
        // an index that clients wait for.
        if changes.is_empty() && fetched.is_empty() {
            let touched = self.replica.apply(changes.clone(), fetched);
            if !touched.is_empty() {
                self.record(&changes, fetched);
            }
            return self.publish(&touched);
        }

        self.record(&changes, fetched);
        let touched = self.replica.apply(changes, fetched);
        self.publish_with(touched, fetched);
    }

    /// Notes that a response must be saved.
    fn record(&mut self, changes: &Changes, fetched: &[Interest]) {
        self.version += 1;

        // Rows of another cluster and rows that are now forbidden must leave the disk, and secrets must not reach it. So
        // the saved file is rewritten instead of appending to its journal.
        let has_secrets = fetched.contains(&SECRETS) || self.replica.interests().contains(&SECRETS);
        if changes.is_whole() || self.replica.is_restricted_by(changes) || has_secrets {
            self.journal.interrupt();
        } else {
            self.journal.record(changes, fetched);
        }
    }

    /// Takes the rows of the last run, and shows all their interests.
    pub fn restore(&mut self, replica: Replica) {
        self.shown = replica.interests().clone();
        self.replica = replica;
        self.publish(&Touched::everything());
    }

    /// Replaces the rows with a copy into which the interest `fetched` was loaded, and shows that interest.
    pub fn replace(&mut self, mut replica: Replica, fetched: Interest) {
        // Readers may have added covered interests since the copy has caught up.
        for interest in self.replica.interests().iter() {
            replica.add_covered(interest);
        }
        self.shown =
            self.shown.iter().filter(|it| replica.interests().contains(it)).cloned().collect();
        self.shown.insert(fetched);

        self.replica = replica;
        self.journal.interrupt();
        self.version += 1;
        self.publish(&Touched::everything());
    }

    /// If the rows are above the limit, releases and returns the largest interests until a quarter of the limit is free.
    pub fn shrink(&mut self) -> Vec<Interest> {
        if self.replica.bytes() <= self.max_bytes + self.pinned_bytes {
            return Vec::new();
        }

        let view = self.replica.view(self.acl, Interests::default());
        let unpinned = self.replica.interests().iter().filter(|it| !self.pinned.cover(it));
        let mut sizes: Vec<_> =
            unpinned.map(|it| (view.size_of(it, None, u64::MAX), it.clone())).collect();
        sizes.sort_by_key(|(size, _)| Reverse(*size));

        let mut bytes = sizes.iter().map(|(size, _)| size).sum::<u64>();
        let mut released = Vec::new();
        for (size, interest) in sizes {
            if bytes > self.max_bytes / 4 * 3 {
                bytes -= size;
                released.push(interest);
            }
        }

        self.release(&released);
        // Pinned rows are not measured. They are estimated as all bytes beyond the remaining unpinned interests.
        self.pinned_bytes = self.replica.bytes().saturating_sub(bytes);
        released
    }

    /// Releases interests; requests that wait for their rows are woken.
    pub fn release(&mut self, released: &[Interest]) {
        if released.is_empty() {
            return;
        }

        for interest in released {
            self.shown.remove(interest);
        }
        self.added.retain(|interest| !released.contains(interest));
        self.drop_rows_of(released);
        self.publish(&Touched::everything());
    }

    fn drop_rows_of(&mut self, released: &[Interest]) {
        self.replica.release(released);
        self.journal.record_release(released);
        self.version += 1;
    }

    /// Releases and returns the interests that nobody requested since the last sweep, and hides the others.
    pub fn sweep(&mut self) -> Vec<Interest> {
        let held = self.replica.interests();
        let is_used = |one: &&Interest| self.shown.contains(one) || self.pinned.contains(one);
        let released: Vec<Interest> = held.iter().filter(|one| !is_used(one)).cloned().collect();
        let kept: Interests =
            self.pinned.iter().filter(|one| held.contains(one)).cloned().collect();
        if released.is_empty() && kept == self.shown {
            return released;
        }

        self.added.retain(|interest| self.shown.contains(interest));
        if !released.is_empty() {
            self.drop_rows_of(&released);
        }
        self.shown = kept;

        // Requests that wait are woken, and so request their rows again.
        self.publish(&Touched::everything());
        released
    }

    /// Shows interests, and publishes them together with changed rows.
    fn publish_with(&mut self, mut touched: Touched, interests: &[Interest]) {
        for interest in interests {
            if !self.shown.insert(interest.clone()) {
                continue;
            }

            match interest {
                // No reader has derived anything from rows that it could not read.
                Interest::Key(_) | Interest::Kv(_) | Interest::Session(..) => {}
                // The records of instances depend on the Cloud Map tables.
                Interest::CloudMap(_) | Interest::Everything => touched = Touched::everything(),
                _ => touched.extend(interest.watches()),
            }
        }
        self.publish(&touched);
    }

    fn publish(&self, touched: &Touched) {
        let view = self.replica.view(self.acl, self.shown.clone());
        let published = self.published.view.load_full();

        let is_withholding = self.withheld.borrow().is_some();
        if is_withholding && comeback::is_complete(&published, &view) {
            return self.end_comeback();
        }

        if is_withholding || self.comeback.as_ref().is_some_and(|it| it.begins(&published, &view)) {
            self.withheld.send_replace(Some(Arc::new(view)));
        } else {
            self.published.publish(view, touched);
        }
        self.published.waiters.wake(touched);
    }

    /// Publishes all changes that were withheld.
    pub fn end_comeback(&self) {
        let everything = Touched::everything();

        self.published.publish(self.replica.view(self.acl, self.shown.clone()), &everything);
        self.withheld.send_replace(None);
        self.published.waiters.wake(&everything);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{KvRowKey, NodeKey, ServiceKey, View};
    use doubles::FakeCatalog;
    use rutter_core::{CatalogReader, Waiters};

    const TENANT: Tenant = Tenant::DEFAULT;

    fn service(name: &str) -> Interest {
        Interest::Service(ServiceKey::new(TENANT, &name.into()))
    }

    fn own() -> Interest {
        Interest::Node(NodeKey::new(TENANT, &"n1".into()))
    }

    fn server() -> Arc<View> {
        let catalog = FakeCatalog::new(Acl::Off);
        let node = model::Node { name: "n2".into(), ..model::Node::default() };
        let instance = |name: &str| {
            let node = "n2".into();
            let id = name.into();
            let service = name.into();
            Box::new(model::Instance { node, id, service, ..model::Instance::default() })
        };
        let instances = ["web", "db"].map(instance).map(catalog::Command::PutInstance);
        let commands = [catalog::Command::PutNode(node)].into_iter().chain(instances);
        catalog.write_as(model::Owner::http(), commands.collect());
        catalog.view()
    }

    fn cache(fetched: &[Interest]) -> Cache {
        let published = Arc::new(Published::new(Acl::Off, Vec::new(), Waiters::default()));
        let mut cache = Cache::new(Acl::Off, published, Interests::from_iter([own()]), 1 << 20);
        let fetched: Vec<Interest> = cache.missing().chain(fetched).cloned().collect();
        let changes = server().changes(Default::default(), None, &Interests::default(), &fetched);
        cache.apply(changes, &fetched);
        cache
    }

    fn is_shown(cache: &Cache, interest: &Interest) -> bool {
        cache.published.view.load().require(interest.clone()).is_ok()
    }

    fn instances(cache: &Cache) -> usize {
        cache.published.view.load().counts().find(|(name, _)| *name == "instances").unwrap().1
    }

    #[test]
    fn what_nobody_asks_for_between_two_sweeps_is_released() {
        let web = service("web");
        let db = service("db");
        let mut cache = cache(&[web.clone(), db.clone()]);
        assert_eq!(cache.sweep(), []);
        assert!(!is_shown(&cache, &web) && is_shown(&cache, &own()));
        assert!(cache.show(&web) && is_shown(&cache, &web));
        assert_eq!((cache.sweep(), instances(&cache)), (vec![db.clone()], 1));
        assert!(!cache.show(&db), "it needs a server");
        assert_eq!((cache.sweep(), instances(&cache)), (vec![web], 0));
        assert!(is_shown(&cache, &own()));
    }

    #[test]
    fn above_the_limit_the_largest_interests_are_released_and_pinned_rows_do_not_count() {
        let catalog = FakeCatalog::new(Acl::Off);
        let put = |key: &str, kib: usize| {
            let key = model::KvKey::new(key.as_bytes());
            let value = vec![0; kib << 10].into();
            let write =
                catalog::KvWrite { key, value, flags: 0, condition: catalog::KvCondition::Always };
            catalog.write_as(model::Owner::http(), vec![catalog::Command::KvPut(write)]);
        };
        let all = ["pinned", "large", "small"]
            .map(|key| Interest::Kv(KvRowKey::new(TENANT, key.as_bytes())));
        let mut cache = cache(&[]);
        cache.pin(&Interests::from_iter([all[0].clone()]));
        put("pinned", 2000);
        put("small", 100);
        for (kib, released) in [(500, vec![]), (1000, vec![all[1].clone()])] {
            put("large", kib);
            cache.apply(
                catalog.view().changes(Default::default(), None, &Interests::default(), &all),
                &all,
            );
            assert_eq!(cache.shrink(), released);
        }
        assert_eq!(all.each_ref().map(|it| is_shown(&cache, it)), [true, false, true]);
        assert!((900 << 10..1000 << 10).contains(&cache.room_for(&all[1])));
    }

    #[test]
    fn a_part_of_a_list_outlives_the_list() {
        let mut cache = cache(&[Interest::Registry(TENANT)]);
        cache.sweep();
        assert!(cache.show(&service("web")));
        assert_eq!(cache.added, [service("web")]);
        assert_eq!((cache.sweep(), instances(&cache)), (vec![Interest::Registry(TENANT)], 1));
    }

    #[test]
    fn without_a_sweep_the_interests_stay_bounded_and_everything_held_is_served() {
        let mut cache = cache(&[Interest::Kv(KvRowKey::new(TENANT, b"a/"))]);
        let key = |name: String| Interest::Key(KvRowKey::new(TENANT, name.as_bytes()));
        cache.sweep();
        for number in 0..MAX_SHOWN + 10 {
            let asked = key(format!("a/{number}"));
            assert!(cache.show(&asked) && is_shown(&cache, &asked));
        }
        assert!(cache.replica.interests().len() <= MAX_SHOWN + 1);
        assert!(!cache.show(&key("b".into())));
    }
}
