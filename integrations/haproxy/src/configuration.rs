//! The rendered configuration: its text, and the parts of it that can change without a reload.

use super::settings::Runtime;
use catalog::InstanceKey;
use imbl::OrdMap;
use marathon_lb::app::Condition;
use memchr::memmem;
use model::{Index, Text};
use sha1::{Digest, Sha1};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::Arc;

/// The variable of HAProxy that has [`Configuration::index`].
pub const INDEX_VARIABLE: &str = "proc.rutter_index";

/// How the line begins that has [`Configuration::structure`].
pub const DESCRIPTION: &str = "  description rutter";

/// Room in a text for the description and for changed `bind` lines, so that megabytes need not be copied.
const SPARE_BYTES: usize = 4 << 10;

/// A whole configuration. One that differs little from another shares the rest with it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Configuration {
    /// The name of the sink.
    pub name: String,
    /// The index of the view that has last changed it, so that a later agent does not take it back; 0 if there is none.
    pub index: Index,
    /// The most connections that fit the limit of open files. A change of it alone needs no reload.
    pub maxconn: usize,
    /// Whether the first section gets no description and no `maxconn`, because it is a whole head.
    pub has_whole_head: bool,
    /// The sections in their order. The first is `global`.
    pub sections: Vec<Arc<Section>>,
    /// The map files.
    pub maps: Arc<Vec<Map>>,
    /// It is changed after the servers, unlike `maps`.
    pub route_map: Option<RouteMap>,
    /// The ports that HAProxy opens.
    pub binds: Arc<Vec<Bind>>,
    /// The frontends that belong to one route.
    pub frontends: Arc<Vec<Frontend>>,
    /// The lines of vacant routes in the frontends for ports 80 and 443, which are switched off at run time.
    pub vacant_rules: Arc<HashSet<String>>,
}

/// A frontend that belongs to one route.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Frontend {
    /// The name as its template writes it.
    pub name: String,
    /// The name of the route's backend.
    pub backend: String,
    /// Whether its ports accept connections. The file cannot say so, because HAProxy can never enable a frontend that its
    /// file has disabled.
    pub is_open: bool,
}

/// A section, or several that always change together.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Section {
    /// The text without the lines of servers. Any change of it needs a reload.
    pub text: String,
    /// The servers that follow the text, if this is a backend.
    pub backend: Option<Backend>,
}

/// A backend with its servers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Backend {
    /// The name.
    pub name: String,
    /// The id of the app.
    pub app: Text,
    /// Whether servers can be added without a reload: not with cookies or a static balance.
    pub accepts_servers: bool,
    /// The words that all servers have in common, as in [`ServerLine::words`]. A change of them needs a reload.
    pub server_words: String,
    /// The words of `default-server`, which HAProxy does not apply to a server that is added at run time.
    pub default_words: String,
    /// Whether the text has the lines of the servers already, so that each change of them needs a reload.
    pub is_static: bool,
    /// The names of the servers in the text, which are no tasks.
    pub own_servers: Vec<String>,
    /// The number of spare servers, which have the names `slot1`, `slot2` and so on.
    pub slots: usize,
    /// The servers in the order of the file; those that leave are not in the file.
    pub servers: Vec<ServerLine>,
    /// Whether only the map of routes leads to it.
    pub is_lane: bool,
    /// Whether it is a lane to which no route should lead.
    pub is_idle: bool,
    /// Whether it is a lane that asks for a password or a network.
    pub is_protected: bool,
    /// What its servers have in their keys in the map of cookies; `None` if they are not in that map.
    pub cookie_scope: Option<String>,
    /// If set, the connections to all other addresses are closed.
    pub may_stay: Option<BTreeSet<SocketAddr>>,
}

/// A server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerLine {
    /// The name, which contains the address and port: a server that moves is another server.
    pub name: String,
    /// Where it is reached.
    pub address: SocketAddr,
    /// The words after the address, such as `check inter 60s fall 4`, without `disabled`.
    pub words: String,
    /// Its condition.
    pub condition: Condition,
    /// Its row in the catalog.
    pub instance: InstanceKey,
}

/// A map file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Map {
    /// The name of the file, such as `domain2backend.map`.
    pub name: String,
    /// The keys with their backends.
    pub entries: Vec<(String, String)>,
    /// Whether the values are something else than backends.
    pub has_other_values: bool,
}

/// The map from the names of routes to their backends.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RouteMap {
    /// The name of the file.
    pub name: String,
    pub entries: Entries,
}

/// The entries of a map. A copy shares them, so finding the difference costs only as much as there is of it.
pub type Entries = OrdMap<String, String>;

/// A port that HAProxy opens.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Bind {
    /// The address as in the configuration, such as `*:10000`.
    pub address: String,
    /// The name of the app that it is opened for; `None` for a shared port.
    pub app: Option<Text>,
    /// Whether that app's route is vacant.
    pub is_vacant: bool,
}

impl Configuration {
    /// The text of the file.
    ///
    /// `show info` of a HAProxy that has loaded it has `description: rutter NAME STRUCTURE`.
    pub fn text(&self) -> String {
        let mut out = String::with_capacity(self.length() + SPARE_BYTES);
        for (index, section) in self.sections.iter().enumerate() {
            out.push_str(&section.text);
            if index == 0 && !self.has_whole_head {
                let name = marathon_lb::templates::quote::join([self.name.as_str()]);
                let _ = writeln!(out, "{DESCRIPTION} {name} {}", self.structure());
                if self.index > Index(0) {
                    let _ = writeln!(out, "  set-var {INDEX_VARIABLE} int({})", self.index.0);
                }
                let _ = writeln!(out, "  maxconn {}\n", self.maxconn);
            }
            if let Some(backend) = &section.backend {
                backend.write(&mut out);
            }
        }
        out
    }

    /// The texts of the maps, by the names of their files.
    pub fn map_texts(&self) -> BTreeMap<String, String> {
        let of_routes = self.route_map.iter().map(|map| (map.name.clone(), map_text(&map.entries)));
        let others = self.maps.iter().map(|map| (map.name.clone(), map_text(map.pairs())));

        others.chain(of_routes).collect()
    }

    /// How many bytes each map has.
    pub fn map_lengths(&self) -> impl Iterator<Item = usize> {
        let line = |(key, value): (&String, &String)| key.len() + value.len() + 2;
        let of_routes = self.route_map.iter().map(move |map| map.entries.iter().map(line).sum());

        self.maps.iter().map(move |map| map.pairs().map(line).sum()).chain(of_routes)
    }

    /// About how many bytes the file has.
    pub fn length(&self) -> usize {
        self.sections.iter().map(|section| section.length()).sum()
    }

    /// The backends, in the order of the file.
    pub fn backends(&self) -> impl Iterator<Item = &Backend> {
        self.sections.iter().filter_map(|section| section.backend.as_ref())
    }

    /// Whether they differ at most in their index.
    pub fn has_content_of(&self, other: &Configuration) -> bool {
        Configuration { index: other.index, ..self.clone() } == *other
    }

    /// Replaces the entries of a map, if it has one of that name.
    pub fn replace_map(&mut self, new: Map) {
        if let Some(position) = self.maps.iter().position(|map| map.name == new.name && *map != new)
        {
            Arc::make_mut(&mut self.maps)[position] = new;
        }
    }

    /// Whether one of these addresses belongs to a vacant route.
    pub fn has_vacant_port(&self, addresses: &BTreeSet<String>) -> bool {
        self.binds.iter().any(|bind| bind.is_vacant && addresses.contains(&bind.address))
    }

    /// A copy without the backends that `other` lacks; `None` if it lacks none.
    pub fn limited_to_backends_of(&self, other: &Configuration) -> Option<Configuration> {
        let names: HashSet<&str> = other.backends().map(|backend| backend.name.as_str()).collect();
        let is_in_both = |backend: &Backend| names.contains(backend.name.as_str());
        if self.backends().all(is_in_both) {
            return None;
        }

        let mut limited = self.clone();
        limited.sections.retain(|section| section.backend.as_ref().is_none_or(is_in_both));
        Some(limited)
    }

    /// A hash of everything whose change needs a reload: not of the servers, their state or the entries of maps.
    pub fn structure(&self) -> String {
        let mut hash = Sha1::new();
        for section in &self.sections {
            hash.update(section.text.as_bytes());
            if let Some(backend) = &section.backend {
                // No text contains a zero byte, so that it separates both.
                hash.update([0]);
                hash.update(backend.server_words.as_bytes());
            }
            hash.update([0]);
        }
        hex::encode(&hash.finalize()[..8])
    }
}

impl Map {
    fn pairs(&self) -> impl Iterator<Item = (&String, &String)> {
        self.entries.iter().map(|(key, value)| (key, value))
    }
}

impl Section {
    /// Whether they differ at most in servers, so that HAProxy needs no reload.
    pub fn has_structure_of(&self, other: &Section) -> bool {
        fn words(section: &Section) -> Option<&str> {
            section.backend.as_ref().map(|backend| backend.server_words.as_str())
        }
        self.text == other.text && words(self) == words(other)
    }

    /// About how many bytes it has in the file.
    fn length(&self) -> usize {
        let server = |server: &ServerLine| server.name.len() + server.words.len() + 48;
        let backend = |backend: &Backend| {
            let slots = backend.slots * (backend.server_words.len() + 48);
            backend.servers.iter().map(server).sum::<usize>() + slots
        };
        self.text.len() + self.backend.as_ref().map(backend).unwrap_or_default()
    }
}

impl Backend {
    /// All words of a server, with those that it has by default.
    pub fn words_of<'s>(&self, server: &'s ServerLine) -> Cow<'s, str> {
        match self.default_words.as_str() {
            "" => Cow::Borrowed(&server.words),
            default => Cow::Owned(format!("{default} {}", server.words)),
        }
    }

    /// Whether a server of the running HAProxy may stand for another instance than its name says.
    pub fn reuses_servers(&self, runtime: Runtime) -> bool {
        let has_spares =
            runtime == Runtime::Slots || (runtime == Runtime::Dynamic && !self.accepts_servers);

        has_spares && !self.is_static
    }

    fn write(&self, out: &mut String) {
        let in_file = |server: &&ServerLine| server.condition.is_listed() && !self.is_static;
        for server in self.servers.iter().filter(in_file) {
            let _ = write!(out, "  server {} {}", server.name, server.address);
            write_words(out, &server.words, server.condition == Condition::Draining);
        }
        for slot in 1..=self.slots {
            let _ = write!(out, "  server slot{slot} 127.0.0.1:1");
            write_words(out, &self.server_words, true);
        }
    }
}

/// Splits the text of a file after the last line that has a word.
///
/// The backends come last and are nearly all of a large file. Whoever looks for anything else need not read them.
pub fn split_after_last<'t>(text: &'t str, word: &str) -> (&'t str, &'t str) {
    let last = memmem::find_iter(text.as_bytes(), word).last().unwrap_or(0);

    text.split_at(text[last..].find('\n').map_or(text.len(), |length| last + length + 1))
}

/// The weight that the words of a server set. The last one counts.
pub fn weight_in(words: &str) -> Option<u16> {
    let (before, after) = words.rsplit_once("weight ")?;

    (before.is_empty() || before.ends_with(' ')).then_some(after.split(' ').next()?.parse().ok()?)
}

fn map_text<'e>(entries: impl IntoIterator<Item = (&'e String, &'e String)>) -> String {
    entries.into_iter().flat_map(|(key, value)| [key, " ", value, "\n"]).collect()
}

fn write_words(out: &mut String, words: &str, is_disabled: bool) {
    if !words.is_empty() {
        out.push(' ');
        out.push_str(words);
    }
    out.push_str(if is_disabled { " disabled\n" } else { "\n" });
}

#[cfg(test)]
mod tests {
    use super::*;
    use doubles::rows;

    fn server(port: u16, condition: Condition) -> ServerLine {
        ServerLine {
            name: format!("10_0_0_1_{port}"),
            address: SocketAddr::from(([10, 0, 0, 1], port)),
            words: "check inter 2s".to_owned(),
            condition,
            instance: rows::key("n", "i"),
        }
    }

    fn configuration() -> Configuration {
        let servers = vec![
            server(1, Condition::Ready),
            server(2, Condition::Draining),
            server(3, Condition::Leaving),
        ];
        let backend = Backend {
            server_words: "check inter 2s".to_owned(),
            slots: 1,
            servers,
            ..Backend::default()
        };
        Configuration {
            name: "my edge".to_owned(),
            maxconn: 100,
            sections: vec![
                Arc::new(Section { text: "global\n".to_owned(), backend: None }),
                Arc::new(Section { text: "backend b\n".to_owned(), backend: Some(backend) }),
            ],
            ..Configuration::default()
        }
    }

    #[test]
    fn the_text_has_the_servers_that_stay_and_the_slots() {
        let configuration = configuration();
        let expected = format!(
            "global\n  description rutter my\\ edge {}\n  maxconn 100\n\nbackend b\n  server 10_0_0_1_1 10.0.0.1:1 check inter \
             2s\n  server 10_0_0_1_2 10.0.0.1:2 check inter 2s disabled\n  server slot1 127.0.0.1:1 check inter 2s disabled\n",
            configuration.structure()
        );
        assert_eq!(configuration.text(), expected);
    }

    #[test]
    fn the_structure_changes_only_with_what_needs_a_reload() {
        let check = |is_new: bool, change: fn(&mut Configuration)| {
            let mut changed = configuration();
            change(&mut changed);
            assert_ne!(changed, configuration());
            assert_eq!(changed.structure() != configuration().structure(), is_new, "{changed:?}");
        };
        fn backend(configuration: &mut Configuration) -> &mut Backend {
            Arc::make_mut(&mut configuration.sections[1]).backend.as_mut().unwrap()
        }
        check(false, |c| backend(c).servers.clear());
        check(false, |c| backend(c).servers[0].condition = Condition::Draining);
        check(false, |c| backend(c).slots = 8);
        check(false, |c| c.maxconn = 50);
        check(false, |c| Arc::make_mut(&mut c.maps).push(Map::default()));
        check(true, |c| backend(c).server_words.clear());
        check(true, |c| Arc::make_mut(&mut c.sections[0]).text.push('\n'));
        check(true, |c| c.sections.truncate(1));
    }
}
