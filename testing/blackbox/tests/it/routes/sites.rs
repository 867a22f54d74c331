//! The commands for aliases, protection and pauses. `https/shop` has the requests.

use super::api::play;
use super::effect::register;
use anyhow::{Result, ensure};
use blackbox::commands::dev_agent;
use blackbox::findings::Finding;

/// From `htpasswd -B`, for the password `secret`.
pub(super) const ANN: &str = "ann:$2y$05$aZa8LvuXMqgvAA3N/9C4CeI8GmA56ukxlE7XNMnwocQhHFGaDI/3G";

/// From `openssl passwd -6`, for the password `other`.
pub(super) const BOB: &str = "bob:$6$pepper$qb228YLrOXmyCkbHqrQR3pXtraIS6qHgix02JecMo9ygf3c3fc4cTEEY6y/KcTwCr.pEJZo.O6VbPAuAvQRYt1";

#[test]
fn an_alias_follows_its_host_and_is_never_dropped_by_accident() -> Result<()> {
    let (_server, cli) = dev_agent()?;
    register(&cli, "-name=web -id=web1 -tag=blue\n -name=web -id=web2 -tag=green\n -name=api")?;

    play(
        &cli,
        "route set shop.example web -tag=blue -alias=WWW.shop.example. | 0 | www.shop.example leads to web
         route set shop.example/api api                        | 0 | www.shop.example/api leads to api
         route set shop.example web -tag=green                 | 0
         route list www.shop.example                           | 0 | www.shop.example (alias of shop.example) web green
         route list -service=api                               | 0 | Options shop.example/api api * 1/1 web -

         route set www.shop.example/x api                      | 1 | www.shop.example is an alias of shop.example
         route remove www.shop.example                         | 1 | www.shop.example is an alias of shop.example
         route set other.example api -alias=www.shop.example   | 1 | www.shop.example is an alias of shop.example
         route set other.example api -alias=shop.example       | 1 | shop.example has paths or aliases of its own
         route set shop.example/api api -alias=a.example       | 1 | set them on shop.example
         route set shop.example web -alias=shop.example        | 1 | its own alias
         route set shop.example web -alias=                    | 1 | is empty
         route set shop.example web -alias=shop.test           | 1 | would take www.shop.example down

         route set shop.test web -tag=green                    | 0
         route set shop.example web -alias=shop.test -alias=www.shop.example | 0 | -alias=shop.test,www.shop.example
         route set shop.example web -alias=shop.test           | 0 | www.shop.example leads nowhere
         route set www.shop.example api                        | 0
         route set shop.example web -alias=*                   | 0 | shop.test/api leads nowhere
         route list shop.test                                  | 0 | No route found",
    )
}

#[test]
fn a_protection_is_inherited_goes_only_on_request_and_shows_no_hash() -> Result<()> {
    let (server, cli) = dev_agent()?;
    register(&cli, "-name=web\n -name=api")?;
    let directory = tempfile::tempdir()?;
    let users = directory.path().join("users");
    let weak = directory.path().join("weak");
    std::fs::write(&users, format!("\u{feff}{ANN}\r\n{BOB}\r\n"))?;
    std::fs::write(&weak, format!("{ANN}\nbob:hunter2\n"))?;

    let script = format!(
        "route set a.example web -htpasswd={} -allow-from=10.0.0.0/8,::1 | 0 | -allow-from=10.0.0.0/8,::1/128 -htpasswd=stored:
         route set a.example/api api              | 0 | (-protected)
         why a.example/api                        | 2 | a client without a password gets 401
         why a.example/api -from=10.1.2.3         | 2 | the client is in its networks
         why a.example/api -from=192.0.2.1        | 2 | the client is outside its networks
         route set a.example web -htpasswd={}     | 1 | line 2 of the password file has no hash
         route set a.example web -htpasswd=       | 1 | is empty
         route set a.example web -allow-from=     | 1 | is no network
         route set a.example web -allow-from=10.7.0.100/3 | 1 | has bits beyond its prefix
         route set a.example/lab api -allow-from=192.0.2.1 | 1 | a.example/lab admits nobody
         route set :5432 web -allow-from=10.0.0.1 | 1 | only a host name
         route remove a.example                   | 1 | remove the protection of a.example/api
         route set a.example web -allow-from=*    | 0 | a.example/api admits further networks
         history a.example                        | 0 | AllowFrom",
        users.display(),
        weak.display(),
    );
    play(&cli, &script)?;

    for path in
        ["routes", "route-file", "history", "diff?since=1", "audit", "blame/a.example", "why/web"]
    {
        let text = server.client().get(&format!("/v1/rutter/{path}"))?.expect_status(200)?.text();
        ensure!(!text.contains("$2y$") && !text.contains("pepper"), "{path}: {text}");
    }

    std::fs::write(&weak, ANN)?;
    let script = format!(
        "route set a.example/own api -htpasswd={} | 0 | leads to
         route set a.example web -htpasswd={}     | 0 | a.example/own keeps its own password file",
        users.display(),
        weak.display(),
    );
    play(&cli, &script)?;

    play(
        &cli,
        "route set a.example web -htpasswd=* | 0 | a.example/api loses the password
         route list a.example/api            | 0 | a.example/api api * 1/1 web -",
    )
}

#[test]
fn the_effect_of_a_pause_says_that_an_alias_still_redirects() -> Result<()> {
    let (_server, cli) = dev_agent()?;
    register(&cli, "-name=web")?;

    play(
        &cli,
        "route set a.example web -alias=www.a.example -redirect-aliases | 0
         route pause a.example       | 0 | www.a.example redirects to a.example, which is paused
         route pause a.example -undo | 0 | www.a.example redirects to a.example, whose pause ends",
    )
}

#[test]
fn a_pause_includes_the_paths_survives_a_switch_and_is_reported() -> Result<()> {
    let (_server, cli) = dev_agent()?;
    register(&cli, "-name=web -id=web1 -tag=blue\n -name=web -id=web2 -tag=green\n -name=api")?;

    play(
        &cli,
        "route pause shop.example              | 1 | has no route
         route set shop.example web -tag=blue  | 0
         route set shop.example/api api        | 0
         route pause shop.example              | 0 | shop.example/api is paused
         route set shop.example web -tag=green | 0 | is paused, and otherwise leads to web with the tag green
         route list                            | 0 | shop.example/api (paused)
         route pause shop.example/api -undo    | 1 | stays paused",
    )?;

    let finding = Finding::wait_for(&cli, "route-paused", &["shop.example"])?;
    finding.ends_by("rutter route pause shop.example -undo", || {
        play(&cli, "route pause shop.example -undo | 0 | shop.example/api leads to api again")
    })
}
