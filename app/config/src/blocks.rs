//! Resolves rutter's own keys and blocks, which Consul does not have, after all files were read.
//!
//! If several files have a key, the last value is used. `layers` merges the blocks.

use crate::config::Config;
use crate::exposure::listeners;
use crate::keys::own::{self, DISK_RESERVE_BYTES};
use crate::layers::{Layer, Layers};
use crate::ports::meet;
use crate::values::{OwnSetting, members_of};
use crate::watches::{self, Watches};
use crate::{recursors, retired};
use catalog::drain::Scope;
use catalog::format::{FORMAT, PREVIOUS_FORMAT};
use catalog::{Interest, Interests};
use gocompat::settings::{Adapter, Configured, Diagnostic, Key, Settings};
use gocompat::tree::Member;
use integration::Setup;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// Which zones of its servers a client agent serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ServerZones {
    /// On an invited machine, those whose names it would refuse otherwise.
    #[default]
    Auto,
    /// All but those in `zone_recursors`.
    All,
    /// None.
    None,
}

/// The settings that Consul does not have.
#[derive(Clone, Default)]
pub struct Own {
    /// Writes are rejected if less than this is free on the disk, in bytes.
    pub disk_reserve_bytes: u64,
    /// Which later instances a drain covers, if the configuration says so.
    pub drain_scope: Option<Scope>,
    /// Whether a client agent holds the whole catalog.
    pub is_full_replica: bool,
    /// After how long a client agent evicts cached data that nobody requests.
    pub replica_idle_time: Duration,
    /// The most bytes of the requested rows that it holds.
    pub replica_max_bytes: u64,
    /// Which zones of its servers a client agent serves.
    pub server_zones: ServerZones,
    /// The sources defined by `source` blocks.
    pub sources: Vec<sources::Configured>,
    /// The sinks defined by `sink` blocks.
    pub sinks: Vec<sinks::Configured>,
    /// Resolvers for single zones.
    pub zone_recursors: recursors::Zones,
    /// The blocks of the integrations, by their types.
    blocks: http::Extensions,
    /// The rows that these blocks need.
    holds: Vec<Interest>,
    /// The block `snapshot`, if there is one.
    pub snapshot: Option<crate::snapshot::Schedule>,
    /// The block `flap_damping`, or the settings without one.
    pub flap_damping: catalog::damping::Settings,
    /// The newest format that a server reads.
    pub format: u32,
    /// The watches.
    pub watches: Watches,
}

impl Own {
    /// The settings that integrations see.
    pub fn setup(&self, config: &Config) -> Setup {
        let own = [Some(config.dns.domain.clone()), config.dns.alt_domain.clone()];
        let added = integration::blocks().map(|block| (block.domain)(&self.blocks));
        Setup {
            dev: config.dev,
            server: config.server,
            datacenter: config.datacenter.clone(),
            advertise: config.advertise,
            http: config.http.clone(),
            dns_addresses: config.dns_addresses.clone(),
            dns_port: config.ports.dns,
            dns_public_addresses: config.dns_public_addresses.clone(),
            dns: config.dns.clone(),
            domains: own.into_iter().chain(added).flatten().collect(),
            sources: self.sources.clone(),
            sinks: self.sinks.clone(),
            blocks: self.blocks.clone(),
        }
    }

    /// Why blocks cannot be served beside the agent's own settings.
    pub(super) fn conflicts(&self, config: &Config, typed: &[OwnSetting]) -> Vec<String> {
        let setup = self.setup(config);
        let is_free = |port: &integration::Port| check_free(config, port.keys[0], &port.addresses);
        let conflicts = integration::all().iter().filter_map(|it| {
            let block = it.block.as_ref()?.name;
            let served = (it.extension)(&setup)?;
            let checked = served.check(&setup).map_err(|error| error.to_string());
            let checked = checked.and(served.ports(&setup).iter().try_for_each(is_free));
            checked.err().map(|why| format!("{}: {block}: {why}", place(typed, block)))
        });

        let snapshot = self.snapshot.as_ref().and_then(|block| block.conflict(config));
        let snapshot = snapshot.map(|why| format!("{}: {why}", place(typed, own::SNAPSHOT)));
        conflicts.chain(snapshot).collect()
    }

    /// The ports of the integrations' APIs.
    pub(super) fn ports(&self, config: &Config) -> Vec<integration::Port> {
        let setup = self.setup(config);
        let extensions = integration::all().iter().filter_map(|it| (it.extension)(&setup));

        extensions.flat_map(|extension| extension.ports(&setup)).collect()
    }

    /// Fails if a block needs a certificate that HTTPS does not have. The configuration must be complete.
    pub(super) fn check_tls(&self, config: &Config, typed: &[OwnSetting]) -> anyhow::Result<()> {
        let setup = self.setup(config);
        let all = integration::all()
            .iter()
            .filter_map(|it| Some((it.block.as_ref()?.name, (it.extension)(&setup)?)));
        for (block, extension) in all {
            anyhow::ensure!(
                !extension.uses_tls() || config.has_certificate(&config.tls.https),
                "{}: {block}: tls needs a certificate: set cert_file and key_file in tls.https or tls.defaults",
                place(typed, block)
            );
        }
        Ok(())
    }

    /// The rows that a client agent holds although nobody has requested them, because these settings need them.
    pub fn pinned(&self, node: &model::NodeName) -> Interests {
        let sources = self.sources.iter().flat_map(|it| sources::pinned(it, node));
        let sinks = self.sinks.iter().flat_map(|it| it.factory.holds);
        let all = self.is_full_replica.then_some(Interest::Everything);
        sinks.chain(&self.holds).cloned().chain(sources).chain(all).collect()
    }
}

/// The addresses of the agent's own protocols, by the key of their port.
fn ports_of(config: &Config) -> [(&'static str, Vec<SocketAddr>); 4] {
    [
        ("ports.http", listeners(&config.http, config.ports.http)),
        ("ports.dns", listeners(&config.dns_addresses, config.ports.dns)),
        ("ports.dns_public", listeners(&config.dns_public_addresses, config.ports.dns_public)),
        ("ports.server", listeners(&[config.bind], Some(config.ports.server))),
    ]
}

/// Rejects addresses that another port of the agent has. `key` is the key of the port.
fn check_free(config: &Config, key: &str, desired: &[SocketAddr]) -> Result<(), String> {
    match (ports_of(config).into_iter().find(|(_, taken)| meet(desired, taken)), desired.first()) {
        (Some((other, _)), Some(first)) => Err(format!(
            "{key}={}: the address and port are already configured for {other}",
            first.port()
        )),
        _ => Ok(()),
    }
}

/// Resolves the keys and blocks in the order of the files. Errors have file and line.
pub fn resolve(typed: &[OwnSetting]) -> (Own, Vec<String>) {
    let mut diagnostics = Vec::new();
    let mut settings = Settings::defaults(own::KEYS);
    let mut own = Own::default();
    for one @ OwnSetting { file, member } in typed {
        if member.key == watches::KEY {
            own.watches.read(one);
            continue;
        }
        let Member { key, place, tree } = member;
        if let Some(known) = own::KEYS.iter().find(|known| known.name == key) {
            if let Err(error) = settings.set(known, known.name, tree.clone()) {
                diagnostics.push(format!("{file}:{}: {error}", place.line));
            }
        } else if key == own::ZONE_RECURSORS {
            let read = recursors::read_zones(key, tree.clone(), &mut own.zone_recursors);
            for Diagnostic { place, what } in read.err().unwrap_or_default() {
                diagnostics.push(format!("{file}:{}: {what}", place.line));
            }
        }
    }

    read_blocks(typed, &mut own, &mut diagnostics);
    own.sources = read_adapters(|it| it.sources, typed, &mut diagnostics);
    own.sinks = read_adapters(|it| it.sinks, typed, &mut diagnostics);

    let conflicts = sinks::conflicts(&own.sinks).into_iter();
    diagnostics.extend(conflicts.map(|what| format!("{}: {what}", place(typed, own::SINK))));
    own.disk_reserve_bytes = settings.whole(&DISK_RESERVE_BYTES).unsigned_abs();
    own.replica_idle_time = settings.duration(&own::REPLICA_IDLE_TIME);
    own.replica_max_bytes = settings.whole(&own::REPLICA_MAX_BYTES).unsigned_abs();
    read_choices(&settings, &mut own, |key, why| {
        diagnostics.push(format!("{}: {} = {why}", place(typed, key.name), key.name));
    });
    (own, diagnostics)
}

/// Reads the blocks without labels.
fn read_blocks(typed: &[OwnSetting], own: &mut Own, diagnostics: &mut Vec<String>) {
    own.snapshot =
        layers_of(typed, own::SNAPSHOT).read(|_, tree| crate::snapshot::read(tree), diagnostics);

    let damping = layers_of(typed, own::FLAP_DAMPING);
    own.flap_damping =
        damping.read(|_, tree| crate::flap_damping::read(tree), diagnostics).unwrap_or_default();

    for block in integration::blocks() {
        let read = |_, tree| {
            let mut settings = http::Extensions::new();
            (block.read)(tree, &mut settings).map(|()| settings)
        };

        if let Some(settings) = layers_of(typed, block.name).read(read, diagnostics) {
            own.blocks.extend(settings);
            own.holds.extend_from_slice(block.holds);
        }
    }
}

/// Reads the keys that allow only some values. `report` gets a key, and its wrong value with the remedy.
fn read_choices(settings: &Settings, own: &mut Own, mut report: impl FnMut(&Key, String)) {
    let scope = settings.text(&own::DRAIN_SCOPE);
    own.drain_scope = Scope::parse(&scope.to_ascii_lowercase());
    if own.drain_scope.is_none() && !scope.is_empty() {
        report(&own::DRAIN_SCOPE, format!("{scope:?}: use {}", Scope::NAMES));
    }

    match settings.text(&own::REPLICA).to_ascii_lowercase().as_str() {
        "partial" => own.is_full_replica = false,
        "full" => own.is_full_replica = true,
        other => report(&own::REPLICA, format!("{other:?}: use \"partial\" or \"full\"")),
    }

    match settings.text(&own::SERVER_ZONES).to_ascii_lowercase().as_str() {
        "auto" => own.server_zones = ServerZones::Auto,
        "all" => own.server_zones = ServerZones::All,
        "none" => own.server_zones = ServerZones::None,
        other => {
            report(&own::SERVER_ZONES, format!("{other:?}: use \"auto\", \"all\" or \"none\""))
        }
    }

    let given = u32::try_from(settings.whole(&own::MAX_FORMAT)).ok().filter(|given| *given > 0);
    own.format = given.map_or(FORMAT, |given| given.min(FORMAT));
    if own.format < PREVIOUS_FORMAT {
        let why = format!(
            "{}: this version writes format {PREVIOUS_FORMAT} or newer; set it to {PREVIOUS_FORMAT} or remove it on \
             all servers, and restart them with 0.3 before you upgrade the first one",
            own.format
        );
        report(&own::MAX_FORMAT, why);
    }
}

/// The names of the blocks without labels that are merged by key.
pub(super) fn merged_blocks() -> impl Iterator<Item = &'static str> {
    [own::SNAPSHOT, own::FLAP_DAMPING].into_iter().chain(integration::blocks().map(|it| it.name))
}

/// The occurrences of a block without labels.
pub(super) fn layers_of<'t>(typed: &'t [OwnSetting], name: &str) -> Layers<'t> {
    let blocks = typed.iter().filter(|it| it.member.key == name);

    Layers(blocks.map(|OwnSetting { file, member }| Layer { file, block: member }).collect())
}

/// The occurrences of one source or sink.
pub(super) struct AdapterBlocks<'t> {
    pub kind: &'t str,
    pub name: &'t str,
    pub layers: Layers<'t>,
}

/// Groups the blocks `source` or `sink` by their labels, in the order of their first occurrences.
///
/// The error about a block without labels has `example` as its kind.
pub(super) fn adapter_blocks<'t>(
    typed: &'t [OwnSetting],
    word: &str,
    example: &str,
    diagnostics: &mut Vec<String>,
) -> Vec<AdapterBlocks<'t>> {
    let mut adapters = Vec::new();
    let mut index_by_labels = BTreeMap::new();

    for OwnSetting { file, member } in typed.iter().filter(|it| it.member.key == word) {
        for block in labelled(member, example) {
            let Labelled { kind, name, member } = match block {
                Ok(labelled) => labelled,
                Err(Diagnostic { place, what }) => {
                    diagnostics.push(format!("{file}:{}: {what}", place.line));
                    continue;
                }
            };

            let labels = (kind.to_ascii_lowercase(), name);
            let index = *index_by_labels.entry(labels).or_insert(adapters.len());
            if index == adapters.len() {
                adapters.push(AdapterBlocks { kind, name, layers: Layers(Vec::new()) });
            }
            adapters[index].layers.0.push(Layer { file, block: member });
        }
    }
    adapters
}

/// Reads all sources or all sinks.
fn read_adapters<A: Adapter>(
    of: fn(&'static integration::Integration) -> &'static [A],
    typed: &[OwnSetting],
    diagnostics: &mut Vec<String>,
) -> Vec<Configured<A>> {
    let mut factories: Vec<_> = integration::each(of).collect();
    factories.sort_by_key(|it| it.kind());
    let example = factories.first().copied().map_or("KIND", Adapter::kind);

    let mut adapters = Vec::new();
    for AdapterBlocks { kind, name, layers } in
        adapter_blocks(typed, A::BLOCK, example, diagnostics)
    {
        let read = |place, tree| {
            let tree = retired::without_keys(A::BLOCK, kind, tree)?;
            Configured::read(&factories, kind, name, place, tree)
        };
        adapters.extend(layers.read(read, diagnostics));
    }
    adapters
}

/// The last position of a block, as `FILE:LINE`.
pub fn place(typed: &[OwnSetting], block: &str) -> String {
    let last = typed.iter().rfind(|one| one.member.key == block);
    last.map_or(String::new(), |OwnSetting { file, member }| {
        format!("{file}:{}", member.place.line)
    })
}

/// The settings as JSON, to compare them after a reload.
pub fn json(typed: &[OwnSetting]) -> impl Iterator<Item = (String, serde_json::Value)> {
    let written = typed.iter().map(|OwnSetting { member, .. }| {
        let text = member.tree.clone().json().canonical();
        let value = serde_json::from_str(&text).unwrap_or(serde_json::Value::String(text));
        (member.key.clone(), value)
    });

    let merged = merged_blocks().filter_map(|name| {
        let layers = layers_of(typed, name);
        (!layers.0.is_empty()).then(|| (name.to_owned(), layers.json()))
    });

    // The last value of a key counts, so the merged blocks replace their single occurrences.
    written.chain(merged)
}

/// A block with its two labels.
struct Labelled<'t> {
    kind: &'t str,
    name: &'t str,
    member: &'t Member,
}

/// The blocks under a key: `key "KIND" "NAME" { … }`. Errors have `example` as the kind if there is none.
fn labelled<'t>(whole: &'t Member, example: &str) -> Vec<Result<Labelled<'t>, Diagnostic>> {
    let key = &whole.key;
    let unlabelled = |member: &Member, kind: &str| {
        let what = format!("a {key} has a kind and a name: {key} {kind:?} \"NAME\" {{ … }}");
        Err(Diagnostic { place: member.place, what })
    };
    let mut found = Vec::new();
    let Some(kinds) = members_of(&whole.tree) else { return vec![unlabelled(whole, example)] };
    for kind in kinds {
        let Some(names) = members_of(&kind.tree) else {
            found.push(unlabelled(kind, &kind.key));
            continue;
        };
        for name in names {
            found.push(match members_of(&name.tree) {
                Some(_) => Ok(Labelled { kind: &kind.key, name: &name.key, member: name }),
                // In `source "file" { path = … }` the name is missing, and the first key is in its place.
                None => unlabelled(name, &kind.key),
            });
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use gocompat::settings::members;

    fn read(files: &[&str]) -> Result<Vec<String>, String> {
        integration::install(bundle::ALL);
        let typed = files.iter().enumerate().flat_map(|(n, text)| {
            let tree = gocompat::hcl::parse(text).expect(text);
            let members = members(tree).expect("a file is an object").into_iter();
            members.map(move |member| OwnSetting { file: format!("{n}"), member })
        });
        let (own, diagnostics) = resolve(&typed.collect::<Vec<_>>());
        if !diagnostics.is_empty() {
            return Err(diagnostics.join("\n"));
        }
        let source = |one: &sources::Configured| {
            format!("{}/{} {:?}", one.factory.kind, one.name, one.settings)
        };
        Ok(own.sources.iter().map(source).collect())
    }

    #[test]
    fn a_later_block_overrides_one_with_the_same_labels() {
        let all = read(&[
            r#"source "file" "a" { path = "/1" } source "file" "b" { path = "/2" }"#,
            r#"source { FILE { a { path = "/3" } } }"#,
            r#"source = [{ "file" = [{ c = { path = "/4" } }] }]"#,
        ]);
        let all = all.expect("all is well");
        let names: Vec<&str> = all.iter().map(|one| one.split(' ').next().unwrap_or("")).collect();
        assert_eq!(names, ["file/a", "file/b", "file/c"]);
        assert!(all[0].contains("/3"), "{all:?}");
    }

    #[test]
    fn two_sinks_that_write_the_same_file_or_open_the_same_port_are_refused() {
        let sink =
            |name, keys: &str| format!("sink \"haproxy\" {name:?} {{ groups = [\"x\"] {keys} }}\n");
        let check = |a: &str, b: &str, keys: &[&str]| {
            let error = read(&[&(sink("a", a) + &sink("b", b))]).err().unwrap_or_default();
            let shared = error.lines().filter_map(|line| {
                let (key, rest) =
                    line.strip_prefix("0:2: sink \"haproxy\" \"b\": ")?.split_once(' ')?;
                rest.ends_with("is also that of \"a\"; give each its own").then_some(key)
            });
            assert_eq!(shared.collect::<Vec<_>>(), keys, "{a} {b}: {error}");
            assert_eq!(error.lines().count(), keys.len(), "{error}");
        };
        let admin = r#"admin_bind = ":1" appid_bind = ":2""#;
        let http = "bind_http_https = false";
        let own = format!("config = \"/b.cfg\" {admin}");
        check("", &format!("{own} http_bind = \":3\" https_bind = \":4\""), &[]);
        check("", &format!("{own} {http}"), &[]);
        check("", &own, &["http_bind", "https_bind"]);
        check(http, &own, &[]);
        check("", &format!("{admin} {http}"), &["config"]);
        let run = r#"run_dir = "/r""#;
        check(run, &format!("{own} {http} {run}"), &["run_dir"]);
    }

    #[test]
    fn an_invalid_block_is_reported_with_its_line() {
        for (text, why) in [
            ("source = 5", "0:1: a source has a kind and a name"),
            ("source \"file\" {\n path = \"/a\" }", "0:2: a source has a kind and a name"),
            (r#"source "fiel" "a" {}"#, r#"there is no source "fiel"; did you mean "file"?"#),
            ("sink = 5", "0:1: a sink has a kind and a name"),
            (r#"sink "file" "a" {}"#, r#"0:1: there is no sink "file""#),
            (r#"source "file" "a/b" { path = "/a" }"#, "may only have letters"),
            (r#"source "file" "a" {}"#, r#"0:1: source "file" "a" needs path"#),
            (
                "source \"file\" \"a\" {\n pth = \"/a\" }",
                "0:2: invalid config key source \"file\" \"a\": pth; did you mean path?",
            ),
            (
                "disk_reserve_bytes = -1",
                "0:1: disk_reserve_bytes is out of range; it must be at least 0",
            ),
        ] {
            let error = read(&[text]).expect_err(text);
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
