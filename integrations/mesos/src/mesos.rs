//! `source "mesos"`: every task of a Mesos cluster, with its agents, frameworks and masters.
//!
//! | file | holds |
//! |---|---|
//! | `split`, `loose`, `objects` | JSON: large documents in chunks, values of any type, the objects of both APIs |
//! | `state`, `records`, `task`, `members` | what is read: the whole state, the stream of events |
//! | `cluster`, `tasks`, `election` | what is known, changed by both |
//! | `listing`, `masters`, `pods`, `ids` | from there to the set that is published |
//! | `leader`, `zookeeper` | which master leads |
//! | `session`, `tracker` | the loop, and what it publishes when |
//!
//! All but the last two lines is pure.

pub mod cluster;
mod election;
mod ids;
mod leader;
pub mod listing;
pub mod loose;
pub mod masters;
mod members;
mod objects;
mod pods;
pub mod records;
mod session;
mod split;
pub mod state;
mod task;
mod tasks;
mod tracker;
pub mod zookeeper;

use gocompat::settings::{ConfigError, Key, Reach, Settings};
use leader::Leaders;
use masters::Masters;
use rutter_core::{BoxFuture, Publisher, Source};
use sources::tokens::TOKEN;
use sources::upstream::{self, KEYS};
use sources::{Scope, SourceFactory, Tools};
use tracker::Tracker;
use url::Url;
use zookeeper::Directory;

const MASTERS: Key = Key::texts_or(
    "masters",
    "the URLs of the masters, such as `http://10.0.0.1:5050`; one is enough, the others are found",
    &[],
)
.with_reach(Reach::Url);
const ZK: Key = Key::text_or(
    "zk",
    "the masters' directory in ZooKeeper, such as `zk://10.0.0.1:2181,10.0.0.2:2181/mesos`",
    "",
)
.with_reach(Reach::Url);

/// The source.
pub const FACTORY: SourceFactory = SourceFactory {
    kind: "mesos",
    about: "the tasks of all frameworks of a Mesos cluster, its agents and masters",
    scope: Scope::Cluster,
    stale_after: Some(upstream::STALE_AFTER),
    holds: &[],
    keys: &{
        let [a, b, c, d, e, f] = KEYS;
        [MASTERS, ZK, a, b, c, d, e, f, upstream::STALE_AFTER, TOKEN]
    },
    check,
    open,
};

/// What is wrong with the values of a block.
fn check(settings: &Settings) -> Vec<ConfigError> {
    let mut wrong = upstream::check(settings);
    let masters = settings.texts(&MASTERS).iter().filter_map(|url| match upstream::server(url) {
        Err(_) if url.starts_with("zk://") => {
            Some("a directory in ZooKeeper is written as zk = \"zk://HOST:2181/mesos\"".to_owned())
        }
        result => result.err().map(|error| error.to_string()),
    });
    wrong.extend(masters.map(|why| ConfigError(format!("masters: {why}"))));
    let zk = settings.text(&ZK);
    if zk.is_empty() && settings.texts(&MASTERS).is_empty() {
        wrong.push(ConfigError("masters or zk must be given".to_owned()));
    } else if !zk.is_empty()
        && let Err(why) = Directory::parse(zk)
    {
        wrong.push(ConfigError(format!("zk: {why}")));
    }

    wrong
}

fn open(settings: &Settings, _: Tools) -> Box<dyn Source> {
    Box::new(Mesos { settings: settings.clone() })
}

struct Mesos {
    settings: Settings,
}

impl Source for Mesos {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let settings = &self.settings;
            let masters = settings.texts(&MASTERS).iter();
            let masters: Vec<Url> = masters.filter_map(|url| upstream::server(url).ok()).collect();
            let scheme = match masters.first() {
                Some(url) => url.scheme(),
                None if upstream::uses_tls(settings) => "https",
                None => "http",
            };
            let upstream = upstream::Upstream::new(settings, &masters);
            let directory = Directory::parse(settings.text(&ZK)).ok();
            let resync = settings.duration(&upstream::RESYNC);
            let leaders =
                Leaders::new(upstream, masters.clone(), scheme.to_owned(), directory, resync);
            let masters = Masters { configured: leaders.configured(), ..Masters::default() };
            publisher.reads_every(resync);
            session::follow(leaders, Tracker::new(publisher, masters), resync).await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_that_has_no_url_is_reported_with_its_key_and_the_fix() {
        for (lines, expected) in [
            (r#"masters = ["http://m1:5050"]"#, ""),
            (
                r#"masters = ["10.0.0.1:5050"]"#,
                r#"masters: "10.0.0.1:5050" is no URL; write it like "http://10.0.0.1:5050""#,
            ),
            (
                r#"masters = ["zk://10.0.0.1:2181/mesos"]"#,
                r#"masters: a directory in ZooKeeper is written as zk = "zk://HOST:2181/mesos""#,
            ),
            ("", "masters or zk must be given"),
        ] {
            let tree = gocompat::hcl::parse(lines).expect(lines);
            let settings = Settings::read("b", tree, FACTORY.keys).expect(lines);
            let errors: Vec<_> = check(&settings).iter().map(ToString::to_string).collect();
            assert_eq!(errors.join(", "), expected, "{lines}");
        }
    }
}
