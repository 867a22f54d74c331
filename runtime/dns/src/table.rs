//! The table that queries are answered from: a projection of the catalog.
//!
//! It is updated before the writer gets its result, so that the writer's next query sees the change. Replaced
//! encoded views are kept until no reader uses them, and are freed here, never by a DNS thread.

use crate::config::Config;
use crate::encoded::{EncodedView, Encoder};
use arc_swap::{ArcSwap, Guard};
use catalog::{Touched, View};
use rutter_core::Projection;
use std::sync::{Arc, Mutex, PoisonError};

/// The encoded rows of one datacenter, as current as the catalog.
#[derive(Debug)]
pub struct Table {
    encoder: ArcSwap<Encoder>,
    current: ArcSwap<EncodedView>,
    publisher: Mutex<Publisher>,
    datacenter: String,
    /// The tables of other datacenters, which have the same settings.
    others: Mutex<Vec<std::sync::Weak<Table>>>,
}

/// State that only the publisher uses.
#[derive(Debug, Default)]
struct Publisher {
    /// Replaced encoded views that readers may still use.
    retired: Vec<Arc<EncodedView>>,
    /// The catalog view that the newest encoded view shows.
    view: Option<Arc<View>>,
}

/// An empty table. Until the first publish, all rows count as not held.
pub fn table(config: &Config) -> Arc<Table> {
    table_of(config, &config.datacenter)
}

fn table_of(config: &Config, datacenter: &str) -> Arc<Table> {
    let encoder = Encoder::new(config, datacenter);
    let current = ArcSwap::from_pointee(encoder.empty());
    let encoder = ArcSwap::from_pointee(encoder);
    Arc::new(Table {
        encoder,
        current,
        publisher: Mutex::default(),
        datacenter: datacenter.to_owned(),
        others: Mutex::default(),
    })
}

/// Only Consul's names have a datacenter.
fn only_consul(config: &Config) -> Config {
    Config { is_translated: config.translates_wan, schemes: Vec::new(), ..config.clone() }
}

impl Table {
    /// The table for another datacenter; the same one as long as it is in use.
    pub fn of_datacenter(&self, name: &str) -> Arc<Table> {
        let mut others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        others.retain(|other| other.strong_count() > 0);
        let known =
            others.iter().filter_map(|it| it.upgrade()).find(|other| other.datacenter == name);
        known.unwrap_or_else(|| {
            let new = table_of(&only_consul(self.encoder().config()), name);
            others.push(Arc::downgrade(&new));
            new
        })
    }

    /// The newest encoded view. Dropping the guard never frees it, because the publisher keeps it longer.
    pub(crate) fn load(&self) -> Guard<Arc<EncodedView>> {
        self.current.load()
    }

    pub(crate) fn encoder(&self) -> Arc<Encoder> {
        self.encoder.load_full()
    }

    /// Encodes everything again with new settings.
    pub(crate) fn reconfigure(&self, config: &Config) {
        let mut publisher = self.publisher.lock().unwrap_or_else(PoisonError::into_inner);
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        others
            .iter()
            .filter_map(|it| it.upgrade())
            .for_each(|other| other.reconfigure(&only_consul(config)));
        let encoder = Encoder::new(config, &self.datacenter);
        let next = match &publisher.view {
            Some(view) => encoder.whole(view),
            None => encoder.empty(),
        };
        // The next publish waits for the lock, so it sees both changes.
        self.encoder.store(Arc::new(encoder));
        self.replace(&mut publisher, next);
    }

    fn replace(&self, publisher: &mut Publisher, next: EncodedView) {
        let before = Arc::clone(&self.current.load().zones);
        if !Arc::ptr_eq(&before, &next.zones) {
            let known = before.hidden();
            for zone in next.zones.hidden().into_iter().filter(|zone| !known.contains(zone)) {
                tracing::warn!(zone, "hosted zone is not served: it is in a zone of the agent");
            }
        }
        let old = self.current.swap(Arc::new(next));
        publisher.retired.push(old);
        // No new reader can get a retired view, so a count of one is final.
        publisher.retired.retain(|encoded| Arc::strong_count(encoded) > 1);
    }

    /// The number of replaced encoded views that are still in use.
    #[cfg(test)]
    pub(crate) fn retired(&self) -> usize {
        self.publisher.lock().unwrap_or_else(PoisonError::into_inner).retired.len()
    }
}

impl Projection for Table {
    fn publish(&self, view: &Arc<View>, touched: &Touched) {
        // Publishes are sequential, and nothing else waits for this lock for long.
        let mut publisher = self.publisher.lock().unwrap_or_else(PoisonError::into_inner);
        let encoder = self.encoder.load();
        let before = publisher.view.as_deref();
        let next = match before.is_some_and(|before| encoder.rights(before) == encoder.rights(view))
        {
            true => encoder.next(&self.current.load(), view, touched),
            false => encoder.whole(view),
        };

        // Before its first contact with a server, a client agent knows no token, which is no fault.
        let has_ended =
            |before: &View| before.index().0 > 0 && !encoder.rights(before).is_unknown();
        if next.has_unknown_token && before.is_some_and(has_ended) {
            let hint = "set acl.tokens.dns to a valid token";
            tracing::warn!(hint, "the token of DNS no longer exists, so queries fail");
        }

        publisher.view = Some(Arc::clone(view));
        self.replace(&mut publisher, next);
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
        assert!(!table.load().is_complete, "nothing was published yet");
        table.publish(&view, &Touched::everything());
        let reading = table.load();
        let seen = Arc::downgrade(&reading);
        table.reconfigure(&Config { only_passing: true, ..Config::default() });
        assert!(table.load().is_complete);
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
