//! `source "marathon"`: the apps and pods of Marathon, from its events and its API.
//!
//! Events are hints, reads are the truth: `stream` receives events, `plan` decides what is read and when, `read`
//! and `versions` request it, `known` merges both, and `follow` connects them. What an event proves is published at once.
//!
//! Pure are `sse` and `events` (the bytes of the stream and what each event means), `types`, `app`, `definition`,
//! `ports` and `pods` (the JSON of all versions), `health`, `readiness`, `plan` and `known`. `api` hides the network.
//!
//! `client` and `balanced` serve the commands that replace Marathon-LB, which have no catalog. They judge tasks by
//! `known`, too.
//!
//! Decision 0088.

pub mod api;
pub mod app;
pub mod balanced;
mod client;
mod definition;
pub mod events;
mod follow;
mod health;
mod known;
mod plan;
pub mod pods;
pub mod ports;
mod read;
mod readiness;
pub mod sse;
mod stream;
mod types;
mod versions;

pub use balanced::Configured as AppsConfigured;
pub use client::{MarathonClient, MarathonError, MarathonEvents};
pub use follow::follow;
pub use stream::StreamUpdate;

use api::Servers;
use gocompat::settings::{ConfigError, Key, Reach, Settings};
use rutter_core::{BoxFuture, Publisher, Source};
use sources::tokens::TOKEN;
use sources::upstream::{self, KEYS, RESYNC, Upstream};
use sources::{Scope, SourceFactory, Tools};
use std::sync::Arc;
use std::time::Duration;
use url::Url;

const URLS: Key = Key::texts("urls", "the URLs of the Marathon servers, which are tried in order")
    .with_reach(Reach::Url);

/// The source.
pub const FACTORY: SourceFactory = SourceFactory {
    kind: "marathon",
    about: "the apps and pods of Marathon",
    scope: Scope::Cluster,
    stale_after: Some(upstream::STALE_AFTER),
    holds: &[],
    keys: &[
        URLS,
        KEYS[0],
        KEYS[1],
        KEYS[2],
        KEYS[3],
        KEYS[4],
        KEYS[5],
        upstream::STALE_AFTER,
        TOKEN,
    ],
    check,
    open,
};

fn check(settings: &Settings) -> Vec<ConfigError> {
    let urls = settings.texts(&URLS).iter();
    let mut wrong: Vec<ConfigError> = urls
        .filter_map(|url| upstream::server(url).err())
        .map(|why| ConfigError(format!("urls: {why}")))
        .collect();
    wrong.extend(upstream::check(settings));
    wrong
}

fn open(settings: &Settings, _: Tools) -> Box<dyn Source> {
    // `check` has reported the others.
    let urls = settings.texts(&URLS).iter().filter_map(|url| upstream::server(url).ok());
    let urls: Vec<Url> = urls.collect();
    let upstream = Upstream::new(settings, &urls);
    Box::new(Marathon { servers: Servers::new(upstream, urls), resync: settings.duration(&RESYNC) })
}

struct Marathon {
    servers: Servers,
    resync: Duration,
}

impl Source for Marathon {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(follow(Arc::new(self.servers), self.resync, publisher))
    }
}
