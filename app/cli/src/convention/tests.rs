//! What each shared spelling becomes. The black-box test `cli_convention` checks that all commands have them.

use super::*;
use crate::{go_flags, tree};
use std::ffi::{OsStr, OsString};

fn rewritten<'t>(tree: &'t Command, typed: &str) -> Line<'t> {
    let words = format!("rutter {typed}").split(' ').map(OsString::from).collect();
    let mut line = Line::parse(tree, &go_flags::translate(tree, expand_shortcut(words)));

    rewrite(&mut line);
    line
}

#[test]
fn a_shared_spelling_becomes_the_commands_own() {
    let tree = tree("rutter");

    for (typed, expected) in [
        ("drain web@n1 -wait=5m", "drain web@n1 --wait --timeout=5m"),
        ("drain web@n1 -wait=0 -timeout=5m", "drain web@n1 --wait=0 --timeout=5m"),
        ("status -wait -timeout 5m", "status --wait=5m"),
        ("status -wait=true", "status --wait"),
        ("status -wait=false -timeout=5m", "status"),
        ("status -wait=0", "status --wait=0"),
        ("route set a web -wait -timeout=5m", "route set a web --timeout=5m --wait"),
        ("converge -wait", "converge"),
        ("lock -wait=5s job x -wait", "lock --timeout=5s -- job x -wait"),
        ("lock -wait=0s job x", "lock --timeout=1ms -- job x"),
        ("weight web -undo", "weight web --undo"),
        ("route allow a web -undo", "route disallow a web"),
        ("route allow a web -undo=false", "route allow a web --undo=false"),
        ("services min-healthy -undo web", "services min-healthy web 0"),
        ("members --json", "members --format=json"),
        ("kv export -json", "kv export --format=json"),
        ("kv set a -json", "kv put -- a -json"),
        ("ls -json", "services list --format=json"),
        ("kv ls app/", "kv get --recurse --keys app/"),
        ("kv rm a", "kv delete a"),
        ("drain list web", "drain --list web"),
        ("drain list -tag=blue", "drain list --tag=blue"),
        ("backup a.snap", "snapshot save a.snap"),
        ("logs", "monitor"),
    ] {
        let arguments = rewritten(&tree, typed).into_arguments();
        assert_eq!(arguments[1..].join(OsStr::new(" ")), expected, "{typed}");

        let parsed = tree.clone().try_get_matches_from(arguments);
        assert!(parsed.is_ok(), "{typed}: {parsed:?}");
    }
}

#[test]
fn a_wrong_guess_gets_the_right_command() {
    let tree = tree("rutter");

    for (typed, expected) in [
        ("restore a.snap", Some("Did you mean `rutter snapshot restore`?")),
        ("undrain web@n1", Some("Did you mean `rutter drain -undo`?")),
        ("route set a web -undo", Some("Did you mean `rutter route remove ROUTE`?")),
        ("nonsense", None),
    ] {
        assert_eq!(hint(&rewritten(&tree, typed)).as_deref(), expected, "{typed}");
    }
}
