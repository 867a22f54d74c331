//! A team with only its own token, at a joined agent, beside the hosts of other teams.

use super::api::play;
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::invited::Founder;

const TEAM: &str = "0b0c0d0e-0000-4000-8000-000000000020";

#[test]
fn a_team_at_a_joined_agent_changes_only_its_own_names() -> Result<()> {
    let founder = Founder::init(&[])?;
    let invited = founder.invite_with_policy(
        r#"service "web" { policy = "write" } service "api" { policy = "read" } node_prefix "" { policy = "read" }"#,
    )?;
    let agent = invited.start()?;
    let machine = agent.cli().env("CONSUL_HTTP_TOKEN", &invited.services_token()?);

    // The machine's token may read all services, and this one only those of the policy.
    let secret = format!("-secret={TEAM}");
    founder.operator.output(&["acl", "token", "create", "-policy-name=program", &secret])?;
    let team = agent.cli().env("CONSUL_HTTP_TOKEN", TEAM);

    // The label's instance is gone before the cluster has its first route.
    founder.client().register_in_catalog(
        r#"{"Node": "h1", "Address": "10.1.0.1",
            "Service": {"Service": "api", "Tags": ["HAPROXY_0_VHOST=old.example", "HAPROXY_0_PORT=9000"]}}"#,
    )?;
    founder.client().put_ok("/v1/catalog/deregister", r#"{"Node": "h1"}"#)?;
    play(
        &founder.operator,
        "route set api.example api        | 0 | leads to
         route set bank.example vault     | 0 | leads to
         route allow corp.example api     | 0 | corp.example api
         route allow shop.example web api | 0 | shop.example api, web",
    )?;

    eventually("the team's first route", || {
        play(&team, "route set shop.example web | 0 | leads to")
    })?;
    play(
        &team,
        "route set *.shop.example web    | 0 | leads to
         route set shop.example/api api  | 1 | 'service:write' on \"api\"
         route set api.example/login web | 1 | because api.example belongs to that service
         route remove api.example        | 1 | because api.example belongs to that service
         route set bank.example web      | 1 | taken by a service that the token may not read
         route set old.example web       | 1 | in the last 10 minutes
         services port web 9000          | 1 | in the last 10 minutes
         route set *.free.example web    | 1 | `rutter route allow free.example SERVICE`
         route set www.corp.example web  | 1 | the domain corp.example is reserved
         route allow corp.example web    | 1 | operator:write
         route domains                   | 1 | operator:read",
    )?;

    play(&machine, "route set shop.example/api api | 1 | `rutter nodes grant a1 -service=api`")?;

    play(&founder.operator, "route set shop.example vault -force | 0 | before, it led to web")?;
    play(&team, "route set shop.example web -force | 1 | taken by a service")?;

    for words in [["route", "list"], ["history", "-limit=1000"], ["history", "shop.example"]] {
        let text = team.run(&words)?.out;
        ensure!(text.contains("shop.example") && !text.contains("vault"), "{words:?}: {text}");
    }
    Ok(())
}
