//! Sorts a node's blocks into those that concern the whole cluster, which other servers get, and those that belong to its
//! machine. Decision 0107.
//!
//! A block is written out with only the keys that differ from their defaults, so equal settings have equal texts.

use crate::blocks::{adapter_blocks, layers_of};
use crate::keys::own;
use crate::layers::Layers;
use crate::loaded::Loaded;
use gocompat::settings::{self, Adapter, Configured, Form, Key, Reach, Settings};
use gocompat::tree::{Member, Tree, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use url::{Host, Url};

/// The blocks of a node. Each is named by its header, such as `source "marathon" "main"`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClusterBlocks {
    /// The lines of each block that concerns the whole cluster. They can contain secrets.
    pub shared: BTreeMap<String, Vec<String>>,
    /// The blocks and keys that belong to this machine, in words.
    pub left_behind: Vec<String>,
    /// The files that the shared blocks name.
    pub files: Vec<NeededFile>,
    /// The headers of all blocks, shared or not.
    pub headers: BTreeSet<String>,
}

/// A local file without which a block does not work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NeededFile {
    header: String,
    key: &'static str,
    path: PathBuf,
}

impl NeededFile {
    /// Says which block lacks the file and why, unless this process can open it.
    pub fn problem(&self) -> Option<String> {
        let NeededFile { header, key, path } = self;

        // Opening a pipe would block until it has a writer.
        let opened = std::fs::metadata(path).and_then(|found| match found.is_file() {
            true => std::fs::File::open(path).map(drop),
            false => Ok(()),
        });
        let error = opened.err()?;

        Some(format!("{header} needs its {key}, {}: {error}", path.display()))
    }
}

impl ClusterBlocks {
    /// Sorts the blocks of a configuration.
    pub fn of(loaded: &Loaded) -> ClusterBlocks {
        let mut all = ClusterBlocks::default();

        let of_integrations = integration::blocks().map(|block| (block.name, block.cluster_keys));
        for (name, keys) in of_integrations.chain([(own::FLAP_DAMPING, crate::flap_damping::KEYS)])
        {
            let layers = layers_of(&loaded.blocks, name);
            if !layers.0.is_empty() {
                all.add(name.to_owned(), &layers, keys);
            }
        }

        all.add_adapters(loaded, &loaded.own.sources, |it| it.scope == sources::Scope::Cluster);
        all.add_adapters(loaded, &loaded.own.sinks, |it| it.is_for_cluster);

        if !loaded.own.watches.valid.is_empty() {
            all.left_behind.push(own::WATCHES.to_owned());
        }
        all
    }

    fn add_adapters<A: Adapter>(
        &mut self,
        loaded: &Loaded,
        adapters: &[Configured<A>],
        is_for_cluster: fn(&A) -> bool,
    ) {
        // The configuration was loaded, so its blocks have no errors.
        for written in adapter_blocks(&loaded.blocks, A::BLOCK, "", &mut Vec::new()) {
            let is_of_kind = |it: &&A| it.kind().eq_ignore_ascii_case(written.kind);
            let Some(factory) = adapters.iter().map(|it| it.factory).find(is_of_kind) else {
                continue;
            };

            let header = format!("{} {:?} {:?}", A::BLOCK, factory.kind(), written.name);
            let keys = if is_for_cluster(factory) { factory.keys() } else { &[] };
            self.add(header, &written.layers, keys);
        }
    }

    /// Adds a block, which belongs to its machine if `keys` is empty.
    fn add(&mut self, header: String, layers: &Layers<'_>, keys: &[Key]) {
        self.headers.insert(header.clone());
        if keys.is_empty() {
            return self.left_behind.push(header);
        }

        let mut settings = Settings::defaults(keys);
        let mut local_keys = Vec::new();
        for key in keys {
            match portable_values(layers, key) {
                Portable::Values(values) => {
                    // Without the key, a copy could be less safe than its original.
                    if values.into_iter().any(|value| settings.set(key, key.name, value).is_err()) {
                        return self
                            .left_behind
                            .push(format!("{header} ({} cannot be copied)", key.name));
                    }
                }
                Portable::MachineOnly => local_keys.push(format!("{} of {header}", key.name)),
                Portable::LoopbackOnly => {
                    return self.left_behind.push(format!("{header} ({} on loopback)", key.name));
                }
            }
        }

        for key in keys.iter().filter(|key| key.reach == Reach::File) {
            let path = settings.text(key);
            if !path.is_empty() {
                self.files.push(NeededFile {
                    header: header.clone(),
                    key: key.name,
                    path: path.into(),
                });
            }
        }
        self.left_behind.append(&mut local_keys);
        self.shared.insert(header, settings.changed(keys));
    }
}

/// What another machine can use of one key.
enum Portable {
    /// Its values in the order of the files; none if it is not set.
    Values(Vec<Tree>),
    /// Nothing, and the block works without the key.
    MachineOnly,
    /// Nothing, so the block would reach another program there, or none.
    LoopbackOnly,
}

fn portable_values(layers: &Layers<'_>, key: &Key) -> Portable {
    let Some(last) = layers.get(key.name) else { return Portable::Values(Vec::new()) };

    match key.reach {
        Reach::Machine => Portable::MachineOnly,
        Reach::Url => match without_loopback(last.tree.clone()) {
            Some(urls) => Portable::Values(vec![urls]),
            None => Portable::LoopbackOnly,
        },
        Reach::Anywhere | Reach::File => {
            let members = layers.0.iter().flat_map(|layer| layer.members());
            let own = members.filter(|member| member.key.eq_ignore_ascii_case(key.name));

            Portable::Values(own.map(|member| in_full(member, key)).collect())
        }
    }
}

/// Some blocks accept a single string in place of a list.
fn in_full(member: &Member, key: &Key) -> Tree {
    let tree = member.tree.clone();

    match (key.form, settings::members(tree.clone())) {
        (Form::TextsByName, Some(members)) => {
            let lists = members.into_iter().map(|it| Member { tree: as_list(it.tree), ..it });
            Tree { place: tree.place, value: Value::Object(lists.collect()) }
        }
        (Form::TextsOr(_), _) => as_list(tree),
        _ => tree,
    }
}

fn as_list(tree: Tree) -> Tree {
    match tree.value {
        Value::Text(_) => Tree { place: tree.place, value: Value::List(vec![tree]) },
        _ => tree,
    }
}

/// A URL or a list of URLs without those on loopback; `None` if all are on loopback.
fn without_loopback(Tree { place, value }: Tree) -> Option<Tree> {
    let value = match value {
        Value::Text(url) if is_on_loopback(&url) => return None,
        Value::List(urls) if !urls.is_empty() => {
            let others = Vec::from_iter(urls.into_iter().filter_map(without_loopback));
            if others.is_empty() {
                return None;
            }
            Value::List(others)
        }
        other => other,
    };
    Some(Tree { place, value })
}

/// Whether each host of a URL is this machine. A URL of ZooKeeper has several hosts.
fn is_on_loopback(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split('/').next().unwrap_or_default();

    authority.split(',').all(|server| {
        let Ok(parsed) = Url::parse(&format!("http://{server}")) else { return false };

        let address: IpAddr = match parsed.host() {
            Some(Host::Ipv4(address)) => address.into(),
            Some(Host::Ipv6(address)) => address.into(),
            other => return other == Some(Host::Domain("localhost")),
        };
        address.is_loopback() || address.is_unspecified()
    })
}

#[cfg(test)]
mod tests;
