//! Merges the blocks that configure one thing, such as `cloud_map` or one sink, from several files.
//!
//! Blocks merge by key, in the order of the files: a later block sets the keys that it names, and leaves the others alone.
//! If it replaced the earlier block, adding one key in a file of your own would drop a token or a list of access keys.

use crate::values::members_of;
use gocompat::settings::Diagnostic;
use gocompat::tree::{Member, Place, Tree, Value};

/// One occurrence of a block.
#[derive(Clone, Copy)]
pub(super) struct Layer<'t> {
    pub file: &'t str,
    pub block: &'t Member,
}

impl<'t> Layer<'t> {
    /// The keys that it sets; `null` sets nothing.
    pub fn members(self) -> Vec<&'t Member> {
        let mut members = members_of(&self.block.tree).unwrap_or_default();
        members.retain(|member| member.tree.value != Value::Null);
        members
    }

    pub fn sets(self, key: &str) -> bool {
        self.members().iter().any(|member| member.key.eq_ignore_ascii_case(key))
    }

    pub fn locate(self, place: Place, what: &str) -> String {
        format!("{}:{}: {what}", self.file, place.line)
    }
}

/// All occurrences of one block, in the order of the files.
pub(super) struct Layers<'t>(pub Vec<Layer<'t>>);

impl<'t> Layers<'t> {
    /// Reads the merged block, and adds what is wrong with it to `diagnostics`, with file and line. Returns `None` after
    /// an error, and if the block does not occur.
    pub fn read<T>(
        &self,
        read: impl Fn(Place, Tree) -> Result<T, Vec<Diagnostic>>,
        diagnostics: &mut Vec<String>,
    ) -> Option<T> {
        let first = *self.0.first()?;

        // A value that is no block cannot be merged. Read alone, it gets the error of its own reader.
        let no_block = self.0.iter().find(|layer| members_of(&layer.block.tree).is_none());
        if no_block.is_some() || self.0.len() == 1 {
            let layer = no_block.copied().unwrap_or(first);
            let located = |it: Diagnostic| layer.locate(it.place, &it.what);

            return read(layer.block.place, layer.block.tree.clone())
                .map_err(|wrong| diagnostics.extend(wrong.into_iter().map(located)))
                .ok();
        }

        let wrong = match read(WHOLE_BLOCK, merge(&self.0)) {
            Ok(value) => return Some(value),
            Err(wrong) => wrong,
        };

        for Diagnostic { place, what } in wrong {
            let located = match self.0.get(place.column as usize) {
                Some(layer) => layer.locate(place, &what),
                None => {
                    let layer = self.cause_of_error(&read).unwrap_or(first);
                    layer.locate(layer.block.place, &what)
                }
            };
            diagnostics.push(located);
        }
        None
    }

    /// The last block without which the merged block would be valid.
    fn cause_of_error<T>(
        &self,
        read: &impl Fn(Place, Tree) -> Result<T, Vec<Diagnostic>>,
    ) -> Option<Layer<'t>> {
        for (n, layer) in self.0.iter().enumerate().rev() {
            let mut others = self.0.clone();
            others.remove(n);

            if read(WHOLE_BLOCK, merge(&others)).is_ok() {
                return Some(*layer);
            }
        }
        None
    }

    /// The last value of a key.
    pub fn get(&self, key: &str) -> Option<&'t Member> {
        let members = self.0.iter().flat_map(|layer| layer.members());

        members.rev().find(|member| member.key.eq_ignore_ascii_case(key))
    }

    /// The values in effect, to compare them after a reload.
    pub fn json(&self) -> serde_json::Value {
        let members = self.0.iter().flat_map(|layer| layer.members());
        let value = |member: &Member| member.tree.clone().json().canonical();

        members.map(|member| (member.key.to_ascii_lowercase(), value(member))).collect()
    }
}

/// The place of a merged block, which belongs to no layer.
const WHOLE_BLOCK: Place = Place { line: 0, column: u32::MAX };

/// One block with the members of all layers.
///
/// A `Place` names no file, and no message shows its column. So each column is replaced by the index of its layer.
fn merge(layers: &[Layer]) -> Tree {
    let mut members = Vec::new();

    for (index, layer) in (0..).zip(layers) {
        for member in members_of(&layer.block.tree).unwrap_or_default() {
            let mut member = member.clone();
            mark_member(&mut member, index);
            members.push(member);
        }
    }
    Tree { place: WHOLE_BLOCK, value: Value::Object(members) }
}

fn mark_member(member: &mut Member, layer: u32) {
    member.place.column = layer;
    mark_tree(&mut member.tree, layer);
}

fn mark_tree(tree: &mut Tree, layer: u32) {
    tree.place.column = layer;

    match &mut tree.value {
        Value::List(items) => items.iter_mut().for_each(|item| mark_tree(item, layer)),
        Value::Object(members) => members.iter_mut().for_each(|it| mark_member(it, layer)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use crate::{Inputs, Loaded, keys_needing_restart};

    const DEFAULTS: &str =
        r#"snapshot { path = "/a" interval = "2h" keep = 48 secret_file = "/s" }"#;
    const EDGE: &str = r#"sink "haproxy" "edge" { groups = ["a"] token = "t" strict = true }"#;

    fn load(files: &[&str]) -> Result<Loaded, String> {
        integration::install(bundle::ALL);
        let fragments = files.iter().map(|text| (*text).to_owned()).collect();

        Inputs { fragments, dev: true, ..Inputs::default() }.load().map_err(|it| it.to_string())
    }

    #[test]
    fn a_later_snapshot_block_overrides_single_keys() {
        let often = r#"snapshot { interval = "10m" }"#;
        let moved = r#"snapshot { path = "/b" }"#;

        for (files, expected) in [
            (&[DEFAULTS, often][..], ("/a", 600, 48, true)),
            (&[often, DEFAULTS], ("/a", 7200, 48, true)),
            (&[DEFAULTS, often, "snapshot { KEEP = 3 }"], ("/a", 600, 3, true)),
            (&[DEFAULTS, moved], ("/b", 7200, 48, true)),
            (&[DEFAULTS, often, moved], ("/b", 600, 48, true)),
        ] {
            let it = load(files).unwrap().own.snapshot.unwrap();

            let path = it.path.as_ref().unwrap().to_str().unwrap();
            assert_eq!((path, it.interval.as_secs(), it.keep, it.secret_file.is_some()), expected);
        }
    }

    #[test]
    fn a_block_extends_a_sink_from_an_earlier_or_later_file() {
        let own = r#"sink "HAProxy" "edge" { token = "u" maxconn = 99 }"#;
        let whole = r#"sink "haproxy" "edge" { groups = ["b"] }"#;

        for (files, same_as) in [
            ([EDGE, own], r#"groups = ["a"] token = "u" strict = true maxconn = 99"#),
            ([own, EDGE], r#"groups = ["a"] token = "t" strict = true maxconn = 99"#),
            ([EDGE, whole], r#"groups = ["b"] token = "t" strict = true"#),
        ] {
            let loaded = load(&files).unwrap();
            let expected = load(&[&format!(r#"sink "haproxy" "edge" {{ {same_as} }}"#)]).unwrap();

            assert!(loaded.own.sinks == expected.own.sinks, "{files:?}");
        }
    }

    #[test]
    fn every_block_without_labels_keeps_the_keys_of_an_earlier_file() {
        for (block, first, second) in [
            ("cloud_map", r#"access_keys { AKID = "secret" }"#, "port = 8551"),
            ("mesos_dns", r#"domain = "tasks""#, "http_port = 8124"),
            ("flap_damping", "failures = 7", r#"window = "1m""#),
            ("xds", r#"listener = "127.0.0.2""#, "port = 8505"),
        ] {
            let apart = [first, second].map(|keys| format!("{block} {{ {keys} }}"));
            let together = format!("{block} {{ {first} {second} }}");

            let apart = load(&[&apart[0], &apart[1]]).unwrap();
            let together = load(&[&together]).unwrap();
            assert_eq!(apart.typed, together.typed, "{block}");
            assert_eq!(apart.own.flap_damping, together.own.flap_damping);
        }

        // The integration itself gets the merged block: a port of the first file still conflicts.
        let error = load(&["mesos_dns { http_port = 8500 }", r#"mesos_dns { domain = "tasks" }"#]);
        assert!(error.err().unwrap().contains("already configured for ports.http"));
    }

    #[test]
    fn an_error_names_the_file_and_line_of_its_cause() {
        let bad_bind = "\nsink \"haproxy\" \"edge\" { admin_bind = \"no address\" }";
        let bad_base = r#"sink "haproxy" "edge" { groups = ["a"] admin_bind = "no address" }"#;

        for (files, expected) in [
            ([DEFAULTS, "snapshot {\n\n keep = 0 }"], "flags-1.hcl:3: snapshot: keep is out"),
            (["snapshot {\n kep = 1 }", DEFAULTS], "flags-0.hcl:2: invalid config key"),
            (
                ["snapshot { path = \"/a\"\n keep = 0 }", "snapshot {}"],
                "flags-0.hcl:2: snapshot: keep",
            ),
            (
                [EDGE, r#"sink "haproxy" "egde" {}"#],
                r#"flags-1.hcl:1: sink "haproxy" "egde" needs"#,
            ),
            ([EDGE, bad_bind], "flags-1.hcl:2: sink"),
            ([bad_bind, EDGE], "flags-0.hcl:2: sink"),
            ([bad_base, r#"sink "haproxy" "edge" { token = "u" }"#], "flags-0.hcl:1: sink"),
        ] {
            let error = load(&files).err().unwrap_or_default();
            assert!(
                error.starts_with(expected) && error.lines().count() == 1,
                "{files:?}: {error}"
            );
        }
    }

    #[test]
    fn a_change_in_any_snapshot_block_needs_a_restart() {
        let [before, after] = [DEFAULTS, &DEFAULTS.replace("48", "7")]
            .map(|first| load(&[first, r#"snapshot { interval = "10m" }"#]).unwrap().typed);

        assert_eq!(keys_needing_restart(&before, &after), ["snapshot.keep"]);
    }
}
