//! Which lines are refused, which get a warning, and which are fine. Two spaces stand for an empty argument.

use super::*;
use crate::line::find_flag;
use crate::tree;

fn slips_in(tree: &clap::Command, typed: &str) -> Slips {
    let words = Vec::from_iter(format!("rutter {typed}").split(' ').map(OsString::from));

    find(&Line::read(tree, words))
}

#[test]
fn a_slip_in_a_change_is_an_error_except_under_the_name_consul() {
    let tree = tree("rutter");

    for (typed, expected) in [
        ("maint -enable -service=", "whole node"),
        ("maint -disable -service ", "whole node"),
        ("maint -enable -reason -service=web", "write -reason=-service=web"),
        ("import consul -prefix -dry-run old:8500", "taken as the value of -prefix"),
        ("import consul -prefix= -prefix=app old:8500", "-prefix is empty"),
        ("weight web 3 -tag=", "-tag is empty"),
        ("weight web@ 3", "the node is empty"),
        ("event -name=restart -node=", "-node is empty"),
        ("event -name=restart -nod=web1", "unknown flag -nod"),
        ("operator silence -service= route-down", "-service is empty"),
        ("services register -name=web -id=", "-id is empty"),
        ("acl policy update -name=app -rules=", "@/dev/null"),
        ("acl binding-rule update -id=1 -selector=", "-no-merge"),
        ("acl set-agent-token dns ", "@/dev/null"),
        ("credentials -forget ", "an argument is empty"),
        ("route allow shop.example ", "an argument is empty"),
        ("lock -wait 2s job ls", "write -wait=2s"),
        ("lock  ls", "the prefix is empty"),
        ("lock job ", "the program is empty"),
        ("lock job sh -c exit\t3", "pass -shell=false"),
        ("route remove shop.example/", "the path is empty"),
        ("route set shop.example/ db", "the path is empty"),
        ("drain web@n1 -wait 1m30s", "write -wait=1m30s"),
        ("kv put mode --help", "--help is taken as a value"),
        ("kv put mode -flags=3", "-flags=3 is taken as a value"),
        ("kv put -http-addr= mode test", "-http-addr is empty"),
        ("kv delete -datacenter= mode", "-datacenter is empty"),
        ("kv import -prefix= @keys.json", "-prefix is empty"),
        ("kv delete -recurse", "pass -all"),
        ("kv delete -recurse ", "pass -all"),
        ("kv delete -recurse -- ", "pass -all"),
        ("kv delete / -recurse", "pass -all"),
    ] {
        let slips = slips_in(&tree, typed);

        let refusal = report(&slips, Dialect::Rutter).expect_err(typed);
        assert!(refusal.text.contains(expected), "{typed}: {}", refusal.text);
        assert!(report(&slips, Dialect::Consul).is_ok(), "{typed}");
    }
}

#[test]
fn a_slip_in_a_read_gets_a_warning() {
    let tree = tree("rutter");

    for (typed, expected) in [
        ("route domains list", "leave it out"),
        ("services min-healthy ls", "ls is taken as a name"),
        ("route list -service=", "-service is empty"),
        ("why -wait 2s web", "write -wait=2s"),
        ("kv export ", "all keys"),
        ("kv ls ", "all keys"),
    ] {
        let Slips { harmful, harmless } = slips_in(&tree, typed);

        assert!(
            harmful.is_empty() && harmless.concat().contains(expected),
            "{typed}: {harmless:?}"
        );
    }
}

#[test]
fn what_is_written_on_purpose_is_no_slip() {
    let tree = tree("rutter");

    for typed in [
        "-version",
        "maint -enable",
        "maint -enable -service=web -reason=",
        "maint -enable -reason=-disable",
        "services min-healthy list 3",
        "drain -wait web@n1",
        "kv put -- mode --help",
        "kv put offset -1",
        "kv put options -Xmx1g",
        "kv put mode -",
        "kv put -namespace=default -token= mode live",
        "kv get -http-addr= mode",
        "kv delete -all",
        "kv delete -recurse app/",
        "kv export",
        "event -name=deploy ",
        "lock / ls",
        "lock job backup\t--all",
        "lock -shell=false job sh -c exit\t3",
        "route set https://shop.example/ web",
        "route remove shop.example/api/",
        "lock job ls -h ",
        "lock job backup -wait 5s",
        "run -name=web server -port=80 ",
    ] {
        let slips = slips_in(&tree, typed);

        assert!(slips.harmful.is_empty() && slips.harmless.is_empty(), "{typed}: {slips:?}");
    }
}

#[test]
fn the_tables_name_only_flags_that_exist() {
    let tree = tree("rutter");

    for (path, flags) in CHANGING.iter().chain(READING).filter(|(_, flags)| !flags.is_empty()) {
        let command = path.split(' ').fold(&tree, |it, name| it.find_subcommand(name).expect(path));

        for name in flags.split(' ') {
            let mut commands = command.get_subcommands().chain([command]);
            assert!(commands.any(|it| find_flag(it, name).is_some()), "{path} -{name}");
        }
    }
}
