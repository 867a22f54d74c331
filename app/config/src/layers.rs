//! Combines the blocks that configure one thing, such as `snapshot` or one sink, from several files.
//!
//! A block that has all required keys is *complete*, and replaces an earlier complete block, as it always has. Any other
//! block is *partial*: it cannot stand alone, so its keys are merged with those of the last complete block, in the order of
//! the files.

use crate::values::members_of;
use gocompat::settings::{Diagnostic, Form, Key};
use gocompat::tree::{Member, Place, Tree, Value};

/// One occurrence of a block.
#[derive(Clone, Copy)]
pub(super) struct Layer<'t> {
    pub file: &'t str,
    pub block: &'t Member,
}

impl<'t> Layer<'t> {
    /// Whether both are the same occurrence.
    pub fn is(self, other: Layer) -> bool {
        std::ptr::eq(self.block, other.block)
    }

    /// The keys that it sets; `null` sets nothing.
    fn members(self) -> Vec<&'t Member> {
        let mut members = members_of(&self.block.tree).unwrap_or_default();
        members.retain(|member| member.tree.value != Value::Null);
        members
    }

    fn sets(self, key: &str) -> bool {
        self.members().iter().any(|member| member.key.eq_ignore_ascii_case(key))
    }

    fn is_partial(self, keys: &[Key]) -> bool {
        let mut required = keys.iter().filter(|key| matches!(key.form, Form::Text | Form::Texts));

        // A value that is no block is read alone, which reports it.
        members_of(&self.block.tree).is_some() && required.any(|key| !self.sets(key.name))
    }

    fn locate(self, place: Place, what: &str) -> String {
        format!("{}:{}: {what}", self.file, place.line)
    }
}

/// All occurrences of one block.
pub(super) struct Layers<'t> {
    /// The complete blocks that `base` replaces.
    replaced: Vec<Layer<'t>>,
    /// The last complete block, or the last block if none is complete.
    pub base: Layer<'t>,
    /// `base` and the partial blocks, in the order of the files.
    merged: Vec<Layer<'t>>,
}

impl<'t> Layers<'t> {
    /// Sorts out the occurrences, which are in the order of the files. Returns `None` if there are none.
    pub fn new(all: Vec<Layer<'t>>, keys: &[Key]) -> Option<Layers<'t>> {
        let base = *all.iter().rfind(|layer| !layer.is_partial(keys)).or(all.last())?;
        let (merged, replaced) =
            all.into_iter().partition(|layer| layer.is(base) || layer.is_partial(keys));

        Some(Layers { replaced, base, merged })
    }

    /// Reads the merged block, and adds what is wrong in any block to `diagnostics`, with file and line.
    pub fn read<T>(
        &self,
        read: impl Fn(Place, Tree) -> Result<T, Vec<Diagnostic>>,
        diagnostics: &mut Vec<String>,
    ) -> Option<T> {
        let mut read_alone = |layer: Layer| {
            let located = |it: Diagnostic| layer.locate(it.place, &it.what);
            read(layer.block.place, layer.block.tree.clone())
                .map_err(|wrong| diagnostics.extend(wrong.into_iter().map(located)))
                .ok()
        };
        for layer in &self.replaced {
            read_alone(*layer);
        }
        if self.merged.len() == 1 || members_of(&self.base.block.tree).is_none() {
            return read_alone(self.base);
        }

        let (tree, origins) = merge(&self.merged);
        let wrong = match read(WHOLE_BLOCK, tree) {
            Ok(value) => return Some(value),
            Err(wrong) => wrong,
        };

        for Diagnostic { place, what } in wrong {
            let origin = origins.get(place.line as usize).copied();
            let (layer, place) = origin.unwrap_or_else(|| {
                let layer = self.cause_of(&what, &read);
                (layer, layer.block.place)
            });
            diagnostics.push(layer.locate(place, &what));
        }
        None
    }

    /// The partial block without which the merged block would not have this error, or else the base.
    fn cause_of<T>(
        &self,
        what: &str,
        read: &impl Fn(Place, Tree) -> Result<T, Vec<Diagnostic>>,
    ) -> Layer<'t> {
        for (n, layer) in self.merged.iter().enumerate().rev() {
            if layer.is(self.base) {
                continue;
            }

            let mut others = self.merged.clone();
            others.remove(n);
            let wrong = read(WHOLE_BLOCK, merge(&others).0).err().unwrap_or_default();
            if wrong.iter().all(|it| it.what != what) {
                return *layer;
            }
        }
        self.base
    }

    /// A warning for each key of a replaced block that no merged block sets. `block` is the first word of the blocks.
    pub fn lost_keys(&self, block: &str) -> Vec<String> {
        let Layer { file, block: base } = self.base;
        let line = base.place.line;

        let mut warnings = Vec::new();
        for layer in &self.replaced {
            for Member { key, place, .. } in layer.members() {
                if !self.merged.iter().any(|it| it.sets(key)) {
                    let what = format!(
                        "{block}.{key} has no effect, because the block at {file}:{line} replaces this block; repeat the key there"
                    );
                    warnings.push(layer.locate(*place, &what));
                }
            }
        }
        warnings
    }

    /// The values in effect, to compare them after a reload.
    pub fn json(&self) -> serde_json::Value {
        let members = self.merged.iter().flat_map(|layer| layer.members());
        let value = |member: &Member| member.tree.clone().json().canonical();

        members.map(|member| (member.key.to_ascii_lowercase(), value(member))).collect()
    }
}

/// The place of a merged block, which differs from those of its members.
const WHOLE_BLOCK: Place = Place { line: u32::MAX, column: 0 };

/// One block with the members of all layers, and the origin of each member.
///
/// A `Place` names no file. So the line of each member is replaced by its index in the origins.
fn merge<'t>(layers: &[Layer<'t>]) -> (Tree, Vec<(Layer<'t>, Place)>) {
    let mut members = Vec::new();
    let mut origins = Vec::new();

    for layer in layers {
        for member in members_of(&layer.block.tree).unwrap_or_default() {
            let line = u32::try_from(origins.len()).unwrap_or(u32::MAX);
            members.push(Member { place: Place { line, column: 0 }, ..member.clone() });
            origins.push((*layer, member.place));
        }
    }
    (Tree { place: WHOLE_BLOCK, value: Value::Object(members) }, origins)
}

#[cfg(test)]
mod tests {
    use crate::{Inputs, Loaded, keys_needing_restart};

    const DEFAULTS: &str =
        r#"snapshot { path = "/a" interval = "2h" keep = 48 secret_file = "/s" }"#;
    const EDGE: &str = r#"sink "haproxy" "edge" { groups = ["a"] token = "t" dual_stack = true }"#;

    fn load(files: &[&str]) -> Result<Loaded, String> {
        integration::install(bundle::ALL);
        let fragments = files.iter().map(|text| (*text).to_owned()).collect();

        Inputs { fragments, dev: true, ..Inputs::default() }.load().map_err(|it| it.to_string())
    }

    #[test]
    fn a_snapshot_block_without_a_path_overrides_single_keys() {
        let often = r#"snapshot { interval = "10m" }"#;
        let moved = r#"snapshot { path = "/b" }"#;

        for (files, expected, warnings) in [
            (&[DEFAULTS, often][..], ("/a", 600, 48, true), 0),
            (&[often, DEFAULTS], ("/a", 7200, 48, true), 0),
            (&[DEFAULTS, often, "snapshot { KEEP = 3 }"], ("/a", 600, 3, true), 0),
            // Released versions accept this, and use the defaults of the other keys.
            (&[DEFAULTS, moved], ("/b", 3600, 30, false), 3),
            (&[DEFAULTS, often, moved], ("/b", 600, 30, false), 2),
        ] {
            let loaded = load(files).unwrap();
            let it = loaded.own.snapshot.unwrap();

            let path = it.path.as_ref().unwrap().to_str().unwrap();
            assert_eq!((path, it.interval.as_secs(), it.keep, it.secret_file.is_some()), expected);
            assert_eq!(loaded.warnings.len(), warnings, "{:?}", loaded.warnings);
        }
    }

    #[test]
    fn a_partial_block_extends_a_sink_from_an_earlier_or_later_file() {
        let own = r#"sink "HAProxy" "edge" { token = "u" log_requests = false }"#;
        let whole = r#"sink "haproxy" "edge" { groups = ["b"] token = "u" }"#;

        for (files, same_as, warning) in [
            (
                [EDGE, own],
                r#"groups = ["a"] token = "u" dual_stack = true log_requests = false"#,
                "",
            ),
            (
                [own, EDGE],
                r#"groups = ["a"] token = "t" dual_stack = true log_requests = false"#,
                "",
            ),
            ([EDGE, whole], r#"groups = ["b"] token = "u""#, "flags-0.hcl:1: sink.dual_stack"),
        ] {
            let loaded = load(&files).unwrap();
            let expected = load(&[&format!(r#"sink "haproxy" "edge" {{ {same_as} }}"#)]).unwrap();
            assert!(loaded.own.sinks == expected.own.sinks, "{files:?}");

            let warnings = loaded.warnings.concat();
            assert_eq!(warnings.split(" has no effect").next(), Some(warning));
        }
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
            (["snapshot {}", "\nsnapshot { keep = 1 }"], "flags-1.hcl:2: snapshot needs path"),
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
