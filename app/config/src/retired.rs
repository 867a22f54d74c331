//! The one table of retired switches: keys and flags that 0.3 showed in its manual or wrote into files.
//!
//! Each of them turned on what always applies now. So `true` is accepted and changes nothing, and `false` is refused with
//! the upgrade step, because it asks for behaviour that is gone. No other file knows these names.

use crate::values::{scalar, truth};
use gocompat::settings::{Diagnostic, members};
use gocompat::tree::{Tree, Value};

/// Where a switch was accepted.
#[derive(Clone, Copy)]
enum Context {
    /// In every block that begins with this word.
    Every(&'static str),
    /// In the sinks of this kind.
    Sink(&'static str),
    /// As a flag of this command.
    Command(&'static str),
}

/// A retired switch.
pub struct Switch {
    context: Context,
    /// The name of its key or flag.
    pub name: &'static str,
    /// What always applies, and what a user of `false` does instead.
    step: &'static str,
}

const PASSWORD_STEP: &str = "a password protects every way to its app; give that password to the clients of the app's \
                             other ports, and remove the key";

const SWITCHES: &[Switch] = &[
    Switch { context: Context::Sink("haproxy"), name: "auth_on_all", step: PASSWORD_STEP },
    Switch { context: Context::Sink("haproxy"), name: "auth_on_appid", step: PASSWORD_STEP },
    Switch {
        context: Context::Every("sink"),
        name: "prefer_machine_token",
        step: "a sink on a joined machine reads all services; to limit it, give it a `token`, and remove the key",
    },
    Switch {
        context: Context::Every("source"),
        name: "enforce_permissions",
        step: "a source registers only what its `token` may write; let that token write the services that \
               `rutter sources` lists as refused, and remove the key",
    },
    Switch {
        context: Context::Command("invite"),
        name: "hardened",
        step: "every load balancer has safe settings; to relax one, set `trusted_proxies` or `trusted_services` in \
               its sink, and remove the flag",
    },
    Switch {
        context: Context::Command("status"),
        name: "strict",
        step: "`status` succeeds only if it has seen everything; give it a token that may read the cluster's state, or \
               use -ready, and remove the flag",
    },
];

impl Switch {
    /// Accepts the value `true`. The error says what to do about any other value, and begins with the switch's name.
    pub fn check(&self, value: &str) -> Result<(), String> {
        match truth(value) {
            Some(true) => Ok(()),
            Some(false) => Err(format!("{} cannot be turned off: {}", self.name, self.step)),
            None => Err(format!("{} must be true or false", self.name)),
        }
    }
}

/// The retired flags of a command, such as `status`.
pub fn flags_of(command: &str) -> impl Iterator<Item = &'static Switch> {
    SWITCHES.iter().filter(move |it| matches!(it.context, Context::Command(of) if of == command))
}

/// The block of a source or sink without its retired keys. `word` is `source` or `sink`.
pub(super) fn without_keys(word: &str, kind: &str, block: Tree) -> Result<Tree, Vec<Diagnostic>> {
    let Some(mut kept) = members(block.clone()) else { return Ok(block) };
    let mut refusals = Vec::new();

    for switch in SWITCHES {
        let applies = match switch.context {
            Context::Every(of) => of == word,
            Context::Sink(of) => word == "sink" && of.eq_ignore_ascii_case(kind),
            Context::Command(_) => false,
        };
        if !applies {
            continue;
        }

        // As with any key, the last value counts, and `null` sets nothing.
        let given =
            Vec::from_iter(kept.extract_if(.., |it| it.key.eq_ignore_ascii_case(switch.name)));
        if let Some(last) = given.iter().rfind(|it| it.tree.value != Value::Null)
            && let Err(what) = switch.check(&scalar(&last.tree).unwrap_or_default())
        {
            refusals.push(Diagnostic { place: last.place, what });
        }
    }

    if !refusals.is_empty() {
        return Err(refusals);
    }
    Ok(Tree { place: block.place, value: Value::Object(kept) })
}

#[cfg(test)]
mod tests {
    use crate::Inputs;

    fn error_of(files: &[String]) -> String {
        integration::install(bundle::ALL);
        let inputs = Inputs { fragments: files.to_vec(), dev: true, ..Inputs::default() };

        inputs.load().err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn a_retired_key_is_accepted_unless_it_asks_for_what_is_gone() {
        for (labels, required, key) in [
            (r#"sink "haproxy" "a""#, r#"groups = ["a"]"#, "auth_on_all"),
            (r#"sink "haproxy" "a""#, r#"groups = ["a"]"#, "auth_on_appid"),
            (r#"sink "vip" "a""#, "", "prefer_machine_token"),
            (r#"source "file" "a""#, r#"path = "/a""#, "enforce_permissions"),
        ] {
            let [on, off] =
                [true, false].map(|value| format!("{labels} {{ {required}\n{key} = {value} }}"));
            assert_eq!(error_of(&[off.clone(), on.clone()]), "");

            let error = error_of(&[on, off]);
            assert!(
                error.starts_with(&format!("flags-1.hcl:2: {key} cannot be turned off")),
                "{error}"
            );
        }
    }

    #[test]
    fn a_retired_key_is_unknown_where_it_never_was() {
        let error = error_of(&[r#"sink "vip" "a" { auth_on_all = true }"#.to_owned()]);

        assert!(error.contains("invalid config key"), "{error}");
    }
}
