//! The apps that a read has not listed, although nothing confirms their deletion.
//!
//! A Marathon that has just become the leader may list nothing. The loss guard keeps the tasks then, and this keeps the
//! apps, so that no other app gets their ports and host names meanwhile.

use super::{Known, KnownApp, Scope};
use crate::task::service;
use model::{DefinedApp, Text, is_haproxy_label};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long complete reads must lack an app. It is longer than the loss guard takes to let the app's tasks go.
const ABSENCE: Duration = Duration::from_secs(60);

/// An app that is published although Marathon has not listed it.
#[derive(Debug)]
pub(super) struct Absent {
    app: Arc<DefinedApp>,
    /// When a read of all apps first lacked it.
    since: Option<Instant>,
}

impl Known {
    /// The app with this id as it is published; `None` for a pod, and for an app that only an event has named.
    pub(super) fn defined_app(&self, id: &Text) -> Option<Arc<DefinedApp>> {
        let absent = || self.absent.get(id).map(|absent| Arc::clone(&absent.app));

        self.apps.get(id).and_then(KnownApp::defined).or_else(absent)
    }

    /// Goes on publishing an app.
    pub(super) fn keep_absent(&mut self, id: Text, app: Arc<DefinedApp>) {
        self.outdated.insert(id.clone());
        self.absent.insert(id, Absent { app, since: None });
    }

    /// Drops those that a read has shown to be deleted, or that have been missing for long enough.
    ///
    /// `listed` has the apps that exist, readable or not; an empty id stands for any app.
    pub(super) fn review_absent(
        &mut self,
        scope: &Scope,
        listed: &BTreeSet<Text>,
        deleted: &BTreeSet<Text>,
        now: Instant,
    ) {
        let is_gone = |id: &Text, absent: &mut Absent| match scope {
            _ if listed.contains(id) || listed.contains("") => false,
            Scope::App(asked) => id == asked,
            Scope::All => deleted.contains(id) || now >= *absent.since.get_or_insert(now) + ABSENCE,
            _ => false,
        };

        self.outdated.extend(self.absent.extract_if(.., is_gone).map(|(id, _)| id));
    }
}

impl KnownApp {
    /// Its row in the catalog, once its definition was read.
    pub(super) fn defined(&self) -> Option<Arc<DefinedApp>> {
        let definition = &self.definition;
        let labels = definition.labels.pairs().iter().filter(|(name, _)| is_haproxy_label(name));

        Some(Arc::new(DefinedApp {
            app: definition.app.clone()?,
            service: service(&definition.name)?,
            labels: labels.cloned().collect(),
            is_suspended: self.is_suspended,
        }))
    }
}
