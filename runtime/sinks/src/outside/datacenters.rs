//! The names of all datacenters, and the rows of another one. Its ACLs decide (decision 0076).

use super::{LIMIT, Outside, RETRY, Slot, limited};
use catalog::{Interest, Token, View};
use rutter_core::{CatalogReader, Following};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::{Instant, sleep, timeout, timeout_at};

impl Outside {
    pub(super) async fn names(&self, slot: &Slot) -> Result<(), String> {
        let names = self.datacenters.iter().flat_map(rutter_core::Datacenters::names);
        slot.set(BTreeSet::from_iter(names).into_iter().collect());
        sleep(RETRY).await;
        Ok(())
    }

    pub(super) async fn rows(
        &self,
        slot: &Slot,
        name: &str,
        rows: &BTreeSet<Interest>,
    ) -> Result<(), String> {
        let remote = self
            .remote(name)
            .await
            .ok_or_else(|| format!("there is no path to the datacenter {name:?}"))?;
        let reader = &remote.access.reader;
        let tokens = self.permissions.tokens();
        let purpose = format!("the sink {}", self.label);
        let in_use = tokens.all().map(|it| rutter_core::TokenInUse::new(it.clone(), &purpose));
        reader.configure_tokens(&self.label, in_use.collect());

        let watched = rows.iter().filter(|it| !matches!(it, Interest::Coordinates(_)));
        let watches = watched.flat_map(Interest::watches).chain(tokens.all().map(Token::watch));
        let changes = reader.subscribe(&Vec::from_iter(watches));
        let view =
            limited(self.visible(reader, rows)).await.map_err(|why| format!("{name}: {why}"))?;
        let following = reader.following();
        let error = (following == Following::Lost).then(|| {
            let since = jiff::Timestamp::now() - reader.contact().age;
            format!("{name}: no server responds; its rows of {since:.0} are used")
        });
        slot.change(|known| {
            known.view = Some(view);
            known.error = error.map(|detail| slot.need.diagnostic(detail));
        });
        let is_same = || {
            self.datacenters
                .as_ref()
                .and_then(|it| it.remote(name))
                .is_some_and(|now| Arc::ptr_eq(&now, &remote))
        };
        while timeout(RETRY, changes.changed()).await.is_err()
            && reader.following() == following
            && is_same()
        {}
        Ok(())
    }

    /// An agent that has just started knows no datacenter yet.
    async fn remote(&self, name: &str) -> Option<Arc<rutter_core::RemoteDatacenter>> {
        let wan = self.datacenters.as_ref()?.wan()?;
        let until = Instant::now() + LIMIT;
        loop {
            let remotes = wan.remotes();
            if let Some(remote) = remotes.iter().find(|remote| remote.name == name) {
                return Some(Arc::clone(remote));
            }
            timeout_at(until, wan.changed(&remotes)).await.ok()?;
        }
    }

    /// A view with these rows, as far as the sink may read them.
    async fn visible(
        &self,
        reader: &Arc<dyn CatalogReader>,
        rows: &BTreeSet<Interest>,
    ) -> Result<Arc<View>, String> {
        self.permissions.introduce(&**reader).await;
        let mut view = reader.view();
        while rows.iter().any(|it| view.require(it.clone()).is_err()) {
            view = super::hold_all(reader, rows.iter().cloned())
                .await
                .map_err(|error| error.to_string())?;
        }
        let reads_keys = rows.iter().any(|it| matches!(it, Interest::Key(_) | Interest::Kv(_)));
        let own = self.permissions.clone();
        let permissions = self.permissions.of(&view, reads_keys).map_err(|it| it.cause)?;

        // Single reads are checked by the reader, with `View::denial_of`. These rows may include some that a template
        // has only asked for because others were still missing.
        tokio::task::spawn_blocking(move || own.visible(&view, &permissions))
            .await
            .map_err(|error| error.to_string())
    }
}
