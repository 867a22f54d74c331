//! Reads a block of keys into the settings of one part, and reports each wrong value with its key and line.

use super::Config;
use super::addresses::ip_list;
use super::ports::{meet, ports_of};
use lang::settings::{Complaint, Key, Settings};
use lang::tree::{Member, Place, Tree, Value};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The wrong values of a block so far, each with its key.
#[derive(Default)]
pub struct Errors(Vec<(Key, String)>);

impl Errors {
    /// The value, or its default after an error.
    pub fn take<T: Default>(&mut self, key: Key, read: Result<T, String>) -> T {
        read.unwrap_or_else(|why| {
            self.0.push((key, why));
            T::default()
        })
    }

    /// The addresses of a key that lists them with spaces; `None` if it is not set.
    pub fn addresses(&mut self, settings: &Settings, key: Key) -> Option<Vec<IpAddr>> {
        let text = Some(settings.text(&key)).filter(|text| !text.is_empty());
        let addresses = text.map(|text| ip_list("value", text)).transpose();
        self.take(key, addresses.map_err(|why| format!("{why:#}")))
    }
}

/// The position and the members of a block, for [`read`].
pub fn members(block: &str, tree: Tree) -> Result<(Place, Vec<Member>), Vec<Complaint>> {
    let place = tree.place;
    let not_a_block = || vec![Complaint { place, what: format!("{block} must be a block") }];
    Ok((place, lang::settings::members(tree).ok_or_else(not_a_block)?))
}

/// Whether `path` is a key of the block other than those that need a restart. A reload cannot add or remove the block.
pub fn is_reloadable(block: &str, fixed: &[Key], path: &str) -> bool {
    let key = path.strip_prefix(block).and_then(|rest| rest.strip_prefix('.'));
    key.is_some_and(|key| !fixed.iter().any(|fixed| fixed.name.eq_ignore_ascii_case(key)))
}

/// Reads the members of a block at `place`. `resolve` validates the values beyond the limits of their keys.
pub fn read<T>(
    block: &str,
    (place, members): (Place, Vec<Member>),
    keys: &[Key],
    resolve: impl FnOnce(&Settings, &mut Errors) -> T,
) -> Result<(Settings, T), Vec<Complaint>> {
    let places: BTreeMap<String, Place> =
        members.iter().map(|member| (member.key.to_ascii_lowercase(), member.place)).collect();
    let settings = Settings::read(block, Tree { place, value: Value::Object(members) }, keys)?;
    let mut errors = Errors::default();
    let resolved = resolve(&settings, &mut errors);
    if errors.0.is_empty() {
        return Ok((settings, resolved));
    }
    let complaint = |(key, why): (Key, String)| {
        let place = places.get(key.name).copied().unwrap_or(place);
        Complaint { place, what: format!("{block}: {}: {why}", key.name) }
    };
    Err(errors.0.into_iter().map(complaint).collect())
}

/// The addresses of a block's port: its own, or those of the agent's HTTP port. None if the port is disabled.
pub fn listeners(config: &Config, ips: Option<&Vec<IpAddr>>, port: Option<u16>) -> Vec<SocketAddr> {
    let ips = ips.unwrap_or(&config.http);
    net::distinct(ips.iter().filter_map(|ip| Some(SocketAddr::new(*ip, port?))))
}

/// Rejects addresses that another port of the agent has. `key` is the block and the key of the port.
pub fn check_free(config: &Config, key: &str, wanted: &[SocketAddr]) -> Result<(), String> {
    match (ports_of(config).into_iter().find(|(_, taken)| meet(wanted, taken)), wanted.first()) {
        (Some((other, _)), Some(first)) => Err(format!(
            "{key}={}: the address and port are already configured for {other}",
            first.port()
        )),
        _ => Ok(()),
    }
}
