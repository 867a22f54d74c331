//! The subscriptions of a stream to the catalogs, and which of its resources a change concerns.

use crate::catalogs::Catalogs;
use crate::hub::ClientState;
use crate::session::Session;
use catalog::{Token, Watch};
use futures_util::future::select_all;
use model::Text;
use rutter_core::{Changed, Subscription};
use std::collections::{BTreeMap, BTreeSet};

/// One subscription for each catalog that the stream reads.
pub(super) struct Watching(Vec<Watched>);

struct Watched {
    /// `None` for the local datacenter.
    datacenter: Option<Text>,
    subscription: Subscription,
}

impl Watching {
    pub fn new(catalogs: &Catalogs, state: &ClientState) -> Watching {
        // Watch the permissions of the client's token. The key of the anonymous token is watched too, because it
        // changes when the leader enables or disables ACLs.
        let permissions =
            BTreeSet::from([catalogs.token(&state.caller).watch(), Token::default().watch()]);

        let mut keys = BTreeMap::from([(None, permissions.clone())]);
        for source in state.session.resources().flat_map(|it| &it.origin.sources) {
            let of_datacenter = keys.entry(source.datacenter.clone());
            of_datacenter.or_insert_with(|| permissions.clone()).insert(source.watch.clone());
        }

        let mut all = Vec::with_capacity(keys.len());
        for (datacenter, watches) in keys {
            let Ok(reader) = catalogs.reader(datacenter.as_deref()) else { continue };
            let watches = Vec::from_iter(watches);
            let subscription = reader.subscribe(&watches);

            // A change of endpoints must not make the stream encode its listener and its cluster again.
            subscription.record();
            // Discard the initial `Changed::Unknown`: the stream looks up all resources after subscribing anyway.
            subscription.take_changed();

            all.push(Watched { datacenter, subscription });
        }
        Watching(all)
    }

    /// Marks the resources that may have changed since the last call.
    pub fn mark<T>(&self, session: &mut Session<T>) {
        for Watched { datacenter, subscription } in &self.0 {
            match subscription.take_changed() {
                Changed::Keys(keys)
                    if keys.iter().any(|key| matches!(key, Watch::Permissions(_))) =>
                {
                    session.mark_all();
                }
                Changed::Keys(keys) => {
                    session.mark(|it| keys.contains(&it.watch) && it.datacenter == *datacenter);
                }
                Changed::Unknown if datacenter.is_some() => {
                    session.mark(|it| it.datacenter == *datacenter);
                }
                Changed::Unknown => session.mark_all(),
            }
        }
    }
}

/// Waits until a key has changed.
pub(super) async fn changed(watching: Option<&Watching>) {
    match watching.map_or(&[][..], |it| &it.0) {
        [] => std::future::pending().await,
        [only] => only.subscription.changed().await,
        all => drop(select_all(all.iter().map(|it| Box::pin(it.subscription.changed()))).await),
    }
}
