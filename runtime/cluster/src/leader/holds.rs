//! Removes instances that the loss guard has held for too long.
//!
//! When a source suddenly stops listing many instances, the loss guard keeps (*holds*) them in the
//! catalog. A hold expires if the source neither confirms the loss nor lists the instances again.

use catalog::{MAX_HOLD, View};
use model::Timestamp;
use std::time::Duration;

/// How often holds are examined.
pub(crate) const PERIOD: Duration = Duration::from_secs(10);

/// How long a new leader waits before it first examines the holds. Sources need this time to
/// register their instances again, which they could not do without a leader.
pub(crate) const FIRST: Duration = Duration::from_secs(60);

/// The cutoff time: holds that began at or before it have expired. `None` if no hold has expired.
pub(crate) fn expired_since(view: &View, now: Timestamp) -> Option<Timestamp> {
    let latest = Timestamp(now.0.checked_sub(MAX_HOLD)?);
    view.held_since().any(|since| since <= latest).then_some(latest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Acl, Command};
    use doubles::FakeCatalog;
    use model::{Instance, Node};
    use rutter_core::CatalogReader;

    #[test]
    fn a_hold_expires_after_its_maximum_duration() {
        let catalog = FakeCatalog::new(Acl::Off);
        let node = "n1".into();
        let id = "a".into();
        let instance = Instance { node, id, service: "web".into(), ..Instance::default() };
        catalog.write(vec![
            Command::PutNode(Node { name: "n1".into(), ..Node::default() }),
            Command::PutInstance(Box::new(instance)),
        ]);
        let far = Timestamp(u64::MAX);
        assert_eq!(expired_since(&catalog.view(), far), None, "nothing is held");
        catalog.write(vec![Command::HoldInstance("n1".into(), "a".into())]);
        let view = catalog.view();
        let since = view.held_since().next().expect("it is held");
        let end = Timestamp(since.0 + MAX_HOLD);
        assert_eq!(expired_since(&view, Timestamp(end.0 - 1)), None);
        assert_eq!(expired_since(&view, end), Some(since));
        assert_eq!(expired_since(&view, Timestamp(0)), None);
    }
}
