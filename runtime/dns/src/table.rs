//! The table that queries are answered from: a projection of the catalog.
//!
//! It has only the parts that were queried; `demand` adds them. It is updated before the writer gets its result, so that
//! the writer's next query sees the change. Replaced encoded views are kept until no reader uses them, and are never freed
//! by a DNS thread.

mod demand;

use crate::adopted::Adopted;
use crate::config::Config;
use crate::encoded::{EncodedView, Encoder};
use algorithms::sync::lock;
use arc_swap::{ArcSwap, Guard};
use catalog::{Holdings, Touched, View};
use rutter_core::Projection;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

/// If a table of the catalog has more rows than this, an abandoned view is freed on a separate thread.
const MAX_FREED_INLINE: usize = 4096;

/// The encoded rows of one datacenter, as current as the catalog.
#[derive(Debug)]
pub struct Table {
    encoder: ArcSwap<Encoder>,
    current: ArcSwap<EncodedView>,
    publisher: Mutex<Publisher>,
    datacenter: String,
    /// The tables of other datacenters, which have the same settings.
    others: Mutex<Vec<Weak<Table>>>,
}

/// The state behind the lock that all changes of the table take.
#[derive(Debug, Default)]
struct Publisher {
    /// Replaced encoded views that readers may still use.
    retired: Vec<Retired>,
    /// For each part that is being encoded, the changes that it has missed.
    missed: HashMap<u64, Touched>,
    /// The newest key of `missed`.
    last_build: u64,
}

#[derive(Debug)]
struct Retired {
    encoded: Arc<EncodedView>,
    /// Whether its successor may share no rows with it, so that freeing it takes long.
    is_abandoned: bool,
}

/// An empty table. Until the first publish, all rows count as not yet fetched, rather than as absent.
pub fn table(config: &Config) -> Arc<Table> {
    table_of(config, &config.datacenter)
}

fn table_of(config: &Config, datacenter: &str) -> Arc<Table> {
    let encoder = Encoder::new(config, datacenter);
    let no_rows = View::default().restricted(Holdings::Only(catalog::Interests::default()));

    Arc::new(Table {
        current: ArcSwap::from_pointee(encoder.empty(&Arc::new(no_rows))),
        encoder: ArcSwap::from_pointee(encoder),
        publisher: Mutex::default(),
        datacenter: datacenter.to_owned(),
        others: Mutex::default(),
    })
}

/// The settings for the table of another datacenter. It needs no other naming scheme, because only Consul's names
/// can select a datacenter.
fn only_consul(config: &Config) -> Config {
    Config {
        is_translated: config.translates_wan,
        schemes: Vec::new(),
        adopted: Adopted::default(),
        ..config.clone()
    }
}

impl Table {
    /// The table for another datacenter; the same one as long as it is in use.
    pub fn of_datacenter(&self, name: &str) -> Arc<Table> {
        let mut others = lock(&self.others);
        others.retain(|other| other.strong_count() > 0);
        let known = others.iter().filter_map(Weak::upgrade).find(|other| other.datacenter == name);
        if let Some(known) = known {
            return known;
        }

        let new = table_of(&only_consul(self.encoder().config()), name);
        others.push(Arc::downgrade(&new));
        new
    }

    /// The newest encoded view. Dropping the guard never frees it, because the publisher keeps it longer.
    pub(crate) fn load(&self) -> Guard<Arc<EncodedView>> {
        self.current.load()
    }

    pub(crate) fn encoder(&self) -> Arc<Encoder> {
        self.encoder.load_full()
    }

    /// Takes over new settings, and drops the parts that they affect.
    pub(crate) fn reconfigure(&self, config: &Config) {
        let mut publisher = self.lock();

        let others = lock(&self.others);
        for other in others.iter().filter_map(Weak::upgrade) {
            other.reconfigure(&only_consul(config));
        }

        let previous = self.encoder();
        let encoder = previous.reconfigured(config);
        let next = encoder.take_over(&previous, &self.current.load());

        // The next publish waits for the lock, so it sees both changes.
        self.encoder.store(Arc::new(encoder));
        publisher.note_missed(&Touched::everything());
        let is_abandoned = true;
        self.replace(&mut publisher, next, is_abandoned);
    }

    /// Shows `next` to readers, and frees the earlier views that no reader uses any more.
    ///
    /// `is_abandoned` says that `next` may share no rows with the view that it replaces.
    fn replace(&self, publisher: &mut Publisher, next: EncodedView, is_abandoned: bool) {
        let before = Arc::clone(&self.current.load().zones);
        if !Arc::ptr_eq(&before, &next.zones) {
            let known = before.hidden();
            for zone in next.zones.hidden().into_iter().filter(|zone| !known.contains(zone)) {
                tracing::warn!(zone, "hosted zone is not served: it is in a zone of the agent");
            }
        }

        let encoded = self.current.swap(Arc::new(next));
        publisher.retired.push(Retired { encoded, is_abandoned });

        // No new reader can get a retired view, so a count of one is final.
        let is_unused = |retired: &mut Retired| Arc::strong_count(&retired.encoded) == 1;
        publisher.retired.extract_if(.., is_unused).for_each(Retired::free);
    }

    fn lock(&self) -> MutexGuard<'_, Publisher> {
        lock(&self.publisher)
    }

    /// The number of replaced encoded views that are still in use.
    #[cfg(test)]
    pub(crate) fn retired(&self) -> usize {
        self.lock().retired.len()
    }
}

impl Publisher {
    /// Notes a change for all parts that are being encoded.
    fn note_missed(&mut self, touched: &Touched) {
        self.missed.values_mut().for_each(|missed| missed.merge(touched));
    }
}

impl Retired {
    /// Drops the view, on another thread if that would hold up the publisher.
    fn free(self) {
        let is_large = || self.encoded.view.counts().any(|(_, rows)| rows > MAX_FREED_INLINE);
        if self.is_abandoned && is_large() {
            // If no thread can be started, the closure is dropped here, which frees the rows too.
            let thread = std::thread::Builder::new().name("dns-free".to_owned());
            let _detached = thread.spawn(move || drop(self));
        }
    }
}

impl Projection for Table {
    fn publish(&self, view: &Arc<View>, touched: &Touched) {
        // Publishes are sequential, and nothing else holds this lock for long.
        let mut publisher = self.lock();
        let encoder = self.encoder.load();
        let before = self.current.load_full();

        // If the encoder cannot follow the change, the table starts empty, and queries fill it again.
        let followed = encoder.next(&before, view, touched);
        let is_abandoned = followed.is_none();
        let next = followed.unwrap_or_else(|| encoder.empty(view));

        // Before its first contact with a server, a client agent knows no token, which is no fault.
        if next.has_unknown_token && !before.has_unknown_token && before.view.index().0 > 0 {
            let hint = "set acl.tokens.dns to a valid token";
            tracing::warn!(hint, "the token of DNS no longer exists, so queries fail");
        }

        // Otherwise `replace` would count this reference as a reader, and keep the old view.
        drop(before);

        publisher.note_missed(touched);
        self.replace(&mut publisher, next, is_abandoned);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Acl;

    #[test]
    fn new_settings_show_the_same_rows_and_old_pictures_are_freed() {
        let table = table(&Config::default());
        let view = Arc::new(View::new(Acl::Off));
        table.reconfigure(&Config::default());
        assert!(!table.load().has_registry, "nothing was published yet");
        table.publish(&view, &Touched::everything());
        let reading = table.load();
        let seen = Arc::downgrade(&reading);
        table.reconfigure(&Config { only_passing: true, ..Config::default() });
        assert!(table.load().has_registry);
        assert_eq!(table.retired(), 1);
        drop(reading);
        table.publish(&view, &Touched::default());
        assert_eq!((table.retired(), seen.upgrade().is_none()), (0, true));
    }

    #[test]
    fn a_replaced_picture_is_freed_by_the_publisher_after_its_last_reader() {
        let table = table(&Config::default());
        let view = Arc::new(View::new(Acl::Off));
        table.publish(&view, &Touched::everything());
        assert_eq!(table.retired(), 0);
        let reading = table.load();
        let seen = Arc::downgrade(&reading);
        table.publish(&view, &Touched::default());
        assert_eq!(table.retired(), 1);
        drop(reading);
        // The reader is gone, but the encoded view is freed only by the next publish.
        assert!(seen.upgrade().is_some());
        table.publish(&view, &Touched::default());
        assert_eq!((table.retired(), seen.upgrade().is_none()), (0, true));
    }
}
