//! What each shared spelling means. The black-box test `cli_convention` checks that all commands have them.

use super::*;
use crate::line::Line;
use crate::output::Format;
use crate::tree;
use clap::ArgMatches;
use std::ffi::OsString;
use std::time::Duration;

fn read<'t>(tree: &'t Command, typed: &str) -> Line<'t> {
    Line::read(tree, format!("rutter {typed}").split(' ').map(OsString::from).collect())
}

/// The flags of the innermost command.
fn parse(typed: &str) -> Result<ArgMatches, clap::Error> {
    let tree = tree("rutter");
    let words = read(&tree, typed).words;

    let mut matches = tree.try_get_matches_from(words)?;
    while let Some((_, below)) = matches.remove_subcommand() {
        matches = below;
    }
    Ok(matches)
}

#[test]
fn json_is_short_for_its_format() {
    for (typed, expected) in [
        ("members", Format::Pretty),
        ("members --json", Format::Json),
        ("members list -json=1", Format::Json),
        ("members -json=false", Format::Pretty),
        ("members -format=pretty -json", Format::Json),
        ("members -json -format=pretty", Format::Pretty),
        ("kv ls -json app/", Format::Json),
    ] {
        assert_eq!(parse(typed).expect(typed).get_one("format"), Some(&expected), "{typed}");
    }

    for typed in ["status -ready -json", "credentials -json -token", "acl bootstrap -json=maybe"] {
        assert!(parse(typed).is_err(), "{typed}");
    }
}

#[test]
fn wait_takes_a_boolean_or_a_time_limit() {
    for (typed, milliseconds) in [
        ("drain web@n1 -wait=5m", Some(300_000)),
        ("drain web@n1 -wait -timeout=5m", None),
        ("converge", None),
        ("converge -wait=false", Some(1)),
        ("lock job x -wait=5s", None),
        ("lock job -wait=5s x", Some(5000)),
        ("lock -wait=0s job x", Some(1)),
    ] {
        let wait: WaitLimit = *parse(typed).expect(typed).get_one("wait").expect(typed);

        assert_eq!(wait.in_place_of_timeout(), milliseconds.map(Duration::from_millis), "{typed}");
    }
}

#[test]
fn list_and_undo_set_the_commands_own_flag() {
    for (typed, flag) in [
        ("keyring ls", "list"),
        ("maint -undo", "disable"),
        ("route acme -undo", "remove"),
        ("route domains a -undo", "reset"),
        ("services port web -undo", "release"),
        ("weight web -undo", "reset"),
    ] {
        assert!(parse(typed).expect(typed).get_flag(flag), "{typed}");
    }

    assert!(!parse("keyring -install=x").expect("is valid").get_flag("list"));
}

#[test]
fn a_wrong_guess_gets_the_right_command() {
    let tree = tree("rutter");

    for (typed, expected) in [
        ("restore a.snap", Some("Did you mean `rutter snapshot restore`?")),
        ("logs", Some("Did you mean `rutter monitor`?")),
        ("undrain web@n1", Some("Did you mean `rutter drain -undo`?")),
        ("route set a web -undo", Some("Did you mean `rutter route remove ROUTE`?")),
        ("nonsense", None),
    ] {
        assert_eq!(hint(&read(&tree, typed)).as_deref(), expected, "{typed}");
    }
}
