//! The cluster of each service, which Envoy requests. They are encoded again only when a name or a setting changes.

use super::{MAX_VARIANTS, Topics, hash_of, settings_in};
use crate::catalogs::{Caller, CallerView, Lack};
use crate::resources::{Origin, Resource, Source, cluster};
use crate::settings::Settings;
use crate::target::{MAX_NAMES, unfit_for_cluster};
use algorithms::sync::lock;
use catalog::acl::Fingerprint;
use catalog::{Interest, View, Watch};
use model::{Tenant, Text};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use tracing::warn;

/// Envoy names all its clusters in one request, which must stay within the limits on names and on size. Both constants
/// leave room for its static clusters.
const MAX_CLUSTERS: usize = MAX_NAMES - 1000;
const MAX_NAME_BYTES: usize = 1536 * 1024;

/// The encodings, by the permissions of the clients.
#[derive(Default)]
pub(super) struct AllClusters {
    /// The last view for which they were right.
    view: Option<Arc<View>>,
    generation: u64,
    /// Counts how often the encodings became outdated.
    epoch: u64,
    variants: HashMap<Fingerprint, Arc<Resource>>,
}

impl AllClusters {
    /// Whether the encodings are still right for this view and configuration.
    fn holds_for(&self, now: &View, generation: u64) -> bool {
        let Some(then) = &self.view else { return false };
        let has_same_names = std::ptr::eq(now, &**then) || now.has_service_names_of(then);

        self.generation == generation
            && self.variants.len() < MAX_VARIANTS
            && now.tables().config_entries == then.tables().config_entries
            && has_same_names
    }
}

impl Topics {
    pub(super) fn all_clusters(&self, caller: &Caller) -> Result<Arc<Resource>, Lack> {
        // Lock before taking the view, so that the cache never goes back to an older view.
        let mut all = lock(&self.all_clusters);
        let generation = self.generation.load(SeqCst);
        let seen = self.catalogs.view_for(None, caller)?;
        seen.view.require(Interest::ServiceNames(Tenant::DEFAULT)).map_err(|it| seen.lack(it))?;

        if !all.holds_for(&seen.view, generation) {
            all.variants.clear();
            all.epoch += 1;
        }
        all.view = Some(Arc::clone(&seen.view));
        all.generation = generation;

        let fingerprint = seen.permissions.fingerprint();
        if let Some(known) = all.variants.get(&fingerprint) {
            return Ok(Arc::clone(known));
        }

        // Other streams would block their threads while they wait for the lock.
        let epoch = all.epoch;
        drop(all);
        self.lane.run(caller.turn.as_ref(), || {
            let resource = Arc::new(self.encode_all_clusters(&seen)?);
            self.encodings.inc();

            // Another stream may have found a newer view with other names meanwhile.
            let mut all = lock(&self.all_clusters);
            if all.epoch == epoch {
                all.variants.insert(fingerprint, Arc::clone(&resource));
            }
            Ok(resource)
        })
    }

    /// Drops the cached clusters once no stream uses them, so that their view does not keep old rows in memory.
    pub fn forget_unused_clusters(&self) {
        let mut all = lock(&self.all_clusters);
        if all.variants.values().all(|resource| Arc::strong_count(resource) == 1) {
            all.variants.clear();
            all.view = None;
        }
    }

    fn encode_all_clusters(&self, seen: &CallerView) -> Result<Resource, Lack> {
        let listed = seen.view.service_names(Tenant::DEFAULT).map_err(|it| seen.lack(it))?;
        let mut names = Vec::from_iter(listed.value.into_iter().map(|it| it.name));
        names.retain(|name| !name.is_empty() && seen.permissions.service_read(name));
        names.retain(|name| unfit_for_cluster(name, &self.dns).is_none());
        let readable = names.len();
        limit(&mut names);
        let is_truncated = names.len() < readable;

        let mut clusters = Vec::new();
        let mut configured = Vec::new();
        for name in &names {
            let settings = settings_in(seen, name)?;
            clusters.push(cluster(name, &settings));
            if settings != Settings::default() {
                configured.push((name, settings));
            }
        }

        let watches = [Watch::Services(Tenant::DEFAULT), Watch::ConfigEntries(Tenant::DEFAULT)];
        Ok(Resource {
            // Default settings are not hashed, so that a new service does not make streams resend all endpoints.
            settings: hash_of(configured),
            names: names.into(),
            origin: Origin {
                sources: watches.map(Source::here).into(),
                is_truncated,
                ..Origin::default()
            },
            ..Resource::of(clusters)
        })
    }
}

/// Drops the longest names until Envoy can request all others.
fn limit(names: &mut Vec<Text>) {
    let count = names.len();
    names.sort_by_key(|name| name.len());

    let mut bytes = 0;
    let fitting = names.iter().take(MAX_CLUSTERS).take_while(|name| {
        bytes += name.len();
        bytes <= MAX_NAME_BYTES
    });
    let fitting = fitting.count();
    names.truncate(fitting);
    names.sort();

    if fitting < count {
        let advice = "give Envoy a token that may read only the services that it needs";
        warn!(left_out = count - fitting, advice, "too many services for one xds client");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_make_way_when_a_request_could_not_have_all() {
        let long = (0..2000).map(|number| Text::from(format!("{number:01000}")));
        let mut names = Vec::from_iter(long.chain(["web".into()]));

        limit(&mut names);

        assert_eq!(names.len(), 1573);
        assert_eq!(names.last().unwrap().as_str(), "web");
    }
}
