//! Reads a block of keys into the settings of one part, and reports each wrong value with its key and line.

use super::addresses::ip_list;
use gocompat::settings::{Diagnostic, Key, Settings};
use gocompat::tree::{Member, Place, Tree, Value};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;

/// The wrong values of a block so far, each with its key.
#[derive(Default)]
pub struct Errors(Vec<(Key, String)>);

impl Errors {
    /// The value, or its default after an error.
    pub fn check<T: Default>(&mut self, key: Key, read: Result<T, impl Display>) -> T {
        read.unwrap_or_else(|why| {
            self.0.push((key, why.to_string()));
            T::default()
        })
    }

    /// The addresses of a key that lists them with spaces; `None` if it is not set.
    pub fn addresses(&mut self, settings: &Settings, key: Key) -> Option<Vec<IpAddr>> {
        let text = Some(settings.text(&key)).filter(|text| !text.is_empty());
        let addresses = text.map(|text| ip_list("value", text)).transpose();
        self.check(key, addresses.map_err(|why| format!("{why:#}")))
    }
}

/// The content of a block in a configuration file.
pub struct Body {
    /// Where the block begins.
    pub place: Place,
    /// Its keys with their values.
    pub members: Vec<Member>,
}

/// The position and the members of a block, for [`read`].
pub fn members(block: &str, tree: Tree) -> Result<Body, Vec<Diagnostic>> {
    let place = tree.place;
    let not_a_block = || vec![Diagnostic { place, what: format!("{block} must be a block") }];
    let members = gocompat::settings::members(tree).ok_or_else(not_a_block)?;
    Ok(Body { place, members })
}

/// Reads the members of a block at `place`. `resolve` validates the values beyond the limits of their keys.
pub fn read<T>(
    block: &str,
    Body { place, members }: Body,
    keys: &[Key],
    resolve: impl FnOnce(&Settings, &mut Errors) -> T,
) -> Result<(Settings, T), Vec<Diagnostic>> {
    let places: BTreeMap<String, Place> =
        members.iter().map(|member| (member.key.to_ascii_lowercase(), member.place)).collect();
    let settings = Settings::read(block, Tree { place, value: Value::Object(members) }, keys)?;
    let mut errors = Errors::default();
    let resolved = resolve(&settings, &mut errors);
    if errors.0.is_empty() {
        return Ok((settings, resolved));
    }
    let diagnostic = |(key, why): (Key, String)| {
        let place = places.get(key.name).copied().unwrap_or(place);
        Diagnostic { place, what: format!("{block}: {}: {why}", key.name) }
    };
    Err(errors.0.into_iter().map(diagnostic).collect())
}
