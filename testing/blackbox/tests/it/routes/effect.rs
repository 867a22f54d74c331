//! What the commands say about the effect of a change, and which changes they refuse.

use super::api::play;
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::{Cli, dev_agent};
use blackbox::invited::Founder;
use serde_json::{Value, json};

/// Each line has the flags of one instance.
pub(super) fn register(cli: &Cli, lines: &str) -> Result<()> {
    for line in lines.lines() {
        let words =
            ["services", "register", "-port=8080"].into_iter().chain(line.split_whitespace());
        cli.output(&Vec::from_iter(words))?;
    }
    Ok(())
}

#[test]
fn a_switch_names_the_routes_that_it_leaves_and_the_way_back_needs_a_tag() -> Result<()> {
    let (_server, cli) = dev_agent()?;
    register(&cli, "-name=web -id=web1 -tag=blue\n -name=web -id=web2 -tag=green\n -name=sorry")?;

    play(
        &cli,
        "route set shop.example web -tag=blue           | 0
         route set www.shop.example web -tag=blue       | 0
         route set shop.example web -tag=green -dry-run | 0 | Dry run; nothing changed
         route list shop.example                        | 0 | web blue
         route set shop.example web -tag=green          | 0 | www.shop.example still leads to the tag blue

         route set shop.example sorry                   | 0 | leads to sorry
         route set shop.example web                     | 1 | differ in their tags (blue, green)
         route set shop.example web -force              | 1 | -tag='*'
         route set shop.example web -tag=*              | 0 | leads to web

         route remove shop.example -dry-run             | 0 | shop.example leads nowhere
         route allow shop.example web -dry-run          | 0 | Dry run
         route domains                                  | 0 | No domain is reserved
         route list shop.example                        | 0 | shop.example web *",
    )
}

#[test]
fn a_change_that_exposes_a_name_as_a_side_effect_needs_force() -> Result<()> {
    let (server, cli) = dev_agent()?;
    register(&cli, "-name=web\n -name=api\n -name=vault -meta=HAPROXY_0_AUTH=staff:ann:$5$hash")?;
    play(&cli, "route set shop.example web | 0\n route set bank.example vault | 0 | (-protected)")?;

    // The leader has to raise the format first.
    eventually("an exception", || {
        play(&cli, "route set bank.example/ping api -protected=false | 0")
    })?;
    play(
        &cli,
        "route set shop.example/admin web -group=internal | 0
         route set shop.example/admin/x api               | 0 | (-group=internal)
         route remove shop.example/admin                  | 1 | shop.example/admin is served by all load balancers
         route remove shop.example/admin -dry-run         | 1 | Use -force
         route remove shop.example/admin -force           | 0 | shop.example/admin is served by all load balancers
         route list shop.example/admin/x                  | 0 | -group=internal

         route set bank.example/api api                   | 0 | (-protected)
         route set bank.example web                       | 1 | remove the protection of bank.example/api
         route set bank.example web -protected=false      | 0 | bank.example/api loses the password

         route set *.example web                          | 0
         route set new.example gone                       | 1 | would take new.example down
         route remove *.example                           | 0",
    )?;

    let change = json!({ "Route": "shop.example", "Service": "api", "DryRun": true });
    let outcome: Value = server.client().put_ok("/v1/rutter/routes", change.to_string())?.json()?;
    let switched = json!([{ "Name": "shop.example", "Kind": "switched", "IsSideEffect": false, "Text": "shop.example leads to api" }]);
    ensure!(outcome["Effect"]["Consequences"] == switched, "{outcome}");
    play(&cli, "route list shop.example | 0 | shop.example web")
}

#[test]
fn withdrawing_the_last_instance_of_a_route_goes_on_and_names_the_route() -> Result<()> {
    let founder = Founder::init(&[])?;
    let invited = founder.invite_with_policy(r#"service "web" { policy = "write" }"#)?;
    let agent = invited.start()?;
    let machine = agent.cli().env("CONSUL_HTTP_TOKEN", &invited.services_token()?);

    register(&machine, "-name=web -id=web1 -tag=blue\n -name=web -id=web2 -tag=green")?;
    play(
        &machine,
        "route set all.example web | 0 | leads\n route set shop.example web -tag=blue | 0 | leads",
    )?;
    let healthy =
        || eventually("both instances", || play(&machine, "route list all.example | 0 | 2/2"));

    for (withdrawal, undo) in [
        ("drain web1@a1", "drain web1@a1 -undo"),
        ("drain web -tag=blue", "drain web -tag=blue -undo"),
        ("maint -enable -service=web1", "maint -disable -service=web1"),
        (
            "services deregister -id=web1",
            "services register -name=web -id=web1 -tag=blue -port=8080",
        ),
    ] {
        healthy()?;
        play(
            &machine,
            &format!("{withdrawal} | 0 | the route shop.example has no other healthy instance"),
        )?;
        eventually("the withdrawal", || play(&machine, "route list all.example | 0 | 1/"))?;
        machine.output(&Vec::from_iter(undo.split(' ')))?;
    }

    healthy()?;
    play(&machine, "services deregister -id=web2 | 0")
}
