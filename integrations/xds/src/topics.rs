//! The resources of each name that a stream wants. The first stream that needs one after a change encodes it for all.

mod all_clusters;
mod assignments;
mod lane;
mod lookup;

pub use lane::Turn;

use crate::catalogs::{Caller, CallerView, Catalogs, Lack};
use crate::resources::{
    Kind, Origin, Resource, Source, cluster, listener, listener_without_routes,
};
use crate::settings::Settings;
use crate::target::{Target, WILDCARD};
use algorithms::sync::lock;
use all_clusters::AllClusters;
use assignments::Assignments;
use catalog::Watch;
use lane::Lane;
use model::{Tenant, Text};
use prometheus_client::metrics::counter::Counter;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};

/// The most encodings that are cached for one name. Each zone needs its own, and clients can state any zone.
const MAX_VARIANTS: usize = 1024;

/// How the agent prefers availability zones.
#[derive(Debug, Clone)]
pub struct Preference {
    /// The zone that is assumed for clients that do not state their own.
    zone: Text,
    /// How many instances a zone needs to be preferred.
    min_instances: u32,
}

/// All names that streams want.
pub struct Topics {
    pub catalogs: Catalogs,
    pub dns: dns::Live,
    pub lane: Lane,
    preference: Mutex<Option<Preference>>,
    /// Counts the reloads, after which all is encoded again.
    generation: AtomicU64,
    by_name: Mutex<ByName>,
    all_clusters: Mutex<AllClusters>,
    pub encodings: Counter,
}

#[derive(Default)]
struct ByName {
    topics: HashMap<Text, Weak<Topic>>,
    /// From this number of topics on, the unused ones are removed.
    clean_at: usize,
}

/// A name that streams subscribe to, with the encoded resources that they share.
pub struct Topic {
    pub name: Text,
    pub target: Target,
    /// The listener and the cluster that were made last, so that streams share equal ones.
    listener: Mutex<Arc<Resource>>,
    cluster: Mutex<Arc<Resource>>,
    assignments: Mutex<Assignments>,
}

impl Preference {
    /// xDS follows the preference that is configured for DNS.
    pub fn of(dns: &dns::Config) -> Option<Preference> {
        let zone = dns.availability_zone.clone().unwrap_or_default();
        (dns.prefer == dns::Prefer::AvailabilityZone)
            .then_some(Preference { zone, min_instances: dns.prefer_min_instances.get() })
    }
}

impl Topics {
    pub fn new(catalogs: Catalogs, dns: dns::Live, preference: Option<Preference>) -> Topics {
        Topics {
            catalogs,
            dns,
            lane: Lane::default(),
            preference: Mutex::new(preference),
            generation: AtomicU64::new(0),
            by_name: Mutex::default(),
            all_clusters: Mutex::default(),
            encodings: Counter::default(),
        }
    }

    /// Applies a reload, and invalidates the cached encodings. Call it after DNS has applied its new settings.
    pub fn reconfigure(&self, preference: Option<Preference>) {
        *lock(&self.preference) = preference;
        self.generation.fetch_add(1, SeqCst);
    }

    /// The topic with this name.
    pub fn get(&self, name: &str) -> Arc<Topic> {
        let ByName { topics, clean_at } = &mut *lock(&self.by_name);
        if let Some(known) = topics.get(name).and_then(Weak::upgrade) {
            return known;
        }

        // The threshold doubles, so the sweeps take constant time for each new topic.
        if topics.len() >= *clean_at {
            topics.retain(|_, it| it.strong_count() > 0);
            *clean_at = 2 * topics.len() + 64;
        }

        let topic = Arc::new(Topic {
            name: name.into(),
            target: Target::of(name, &self.dns, self.catalogs.datacenters.own()),
            listener: Mutex::default(),
            cluster: Mutex::default(),
            assignments: Mutex::default(),
        });
        topics.insert(topic.name.clone(), Arc::downgrade(&topic));
        topic
    }

    /// What a stream would get now.
    ///
    /// A listener or cluster is withheld until its endpoints are available too. Once gRPC has received any response, it
    /// does not treat the end of the stream as an error, so its calls would wait for ever (gRPC's proposal A57).
    pub fn resource(
        &self,
        kind: Kind,
        topic: &Topic,
        caller: &Caller,
    ) -> Result<Arc<Resource>, Lack> {
        let is_wildcard = topic.name.as_str() == WILDCARD;

        match kind {
            Kind::Endpoints => self.assignment(topic, caller),
            Kind::Cluster if is_wildcard => self.all_clusters(caller),
            Kind::Cluster => self.cluster(topic, caller),
            // Envoy requests all listeners, and has its own.
            Kind::Listener if is_wildcard => Ok(Arc::default()),
            Kind::Listener => self.listener(topic, caller),
        }
    }

    fn listener(&self, topic: &Topic, caller: &Caller) -> Result<Arc<Resource>, Lack> {
        let endpoints = &self.assignment(topic, caller)?.origin;
        let settings = self.settings(endpoints, caller)?;

        let mut origin = origin_of_settings(endpoints);
        let mut message = listener(&topic.name, &settings);

        // gRPC for Java ignores an empty list of endpoints, so it gets a listener without routes instead. Its listener
        // therefore depends on the endpoints. Other clients keep their routes, so that their wait-for-ready calls go on
        // waiting.
        if caller.is_java {
            origin = Origin {
                sources: [&origin.sources[..], &endpoints.sources].concat(),
                ..endpoints.clone()
            };
            if !endpoints.has_endpoints {
                message = listener_without_routes(&topic.name);
            }
        }

        Ok(shared(&topic.listener, Resource { origin, ..Resource::of([message]) }))
    }

    fn cluster(&self, topic: &Topic, caller: &Caller) -> Result<Arc<Resource>, Lack> {
        let endpoints = &self.assignment(topic, caller)?.origin;
        let settings = self.settings(endpoints, caller)?;

        let resource = Resource {
            origin: origin_of_settings(endpoints),
            settings: hash_of(&settings),
            ..Resource::of([cluster(&topic.name, &settings)])
        };
        Ok(shared(&topic.cluster, resource))
    }

    /// The settings for the service of some endpoints.
    fn settings(&self, endpoints: &Origin, caller: &Caller) -> Result<Settings, Lack> {
        let seen = self.catalogs.view_for(None, caller)?;

        match &endpoints.service {
            Some(key) if seen.permissions.service_read(key.service.as_str()) => {
                settings_in(&seen, key.service.as_str())
            }
            _ => Ok(Settings::default()),
        }
    }
}

fn settings_in(seen: &CallerView, service: &str) -> Result<Settings, Lack> {
    match Settings::of(&seen.view, service) {
        Ok(settings) => Ok(settings),
        // An agent that has started during an outage may lack the entries. Calls without a timeout are better than none.
        Err(_) if !seen.reader.contact().has_leader => Ok(Settings::default()),
        Err(not_held) => Err(seen.lack(not_held)),
    }
}

/// The origin of a resource that depends only on the settings for some endpoints.
fn origin_of_settings(endpoints: &Origin) -> Origin {
    // A prepared query may be changed to another service, which has other settings.
    let queries = endpoints.sources.iter().filter(|it| matches!(it.watch, Watch::Queries(_)));
    let entries = Source::here(Watch::ConfigEntries(Tenant::DEFAULT));

    Origin {
        service: endpoints.service.clone(),
        sources: queries.cloned().chain([entries]).collect(),
        ..Origin::default()
    }
}

/// Returns the `last` resource if the new one equals it, so that all streams hold one copy.
fn shared(last: &Mutex<Arc<Resource>>, resource: Resource) -> Arc<Resource> {
    let mut last = lock(last);
    if **last != resource {
        *last = Arc::new(resource);
    }
    Arc::clone(&last)
}

fn hash_of(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
