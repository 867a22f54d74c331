//! `rutter route` and its HTTP API: changes, mistakes, service ports, the history, backups and older formats.

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, dev_agent};
use blackbox::server::Launch;
use serde_json::Value;

/// Each line has a command, its exit code, and a part of what it prints. Without that part, stderr must be empty.
pub(super) fn play(cli: &Cli, script: &str) -> Result<()> {
    for line in script.lines().filter(|line| !line.trim().is_empty()) {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        let ran = cli.run(&Vec::from_iter(cells[0].split(' ')))?;

        // The widths of columns do not matter.
        let printed = Vec::from_iter(ran.out.split_whitespace().chain(ran.err.split_whitespace()));
        let fits = match cells.get(2) {
            Some(part) => printed.join(" ").contains(part),
            None => ran.err.is_empty(),
        };
        ensure!(fits && ran.code.to_string() == cells[1], "{line}: {ran:?}");
    }
    Ok(())
}

#[test]
fn a_route_is_set_switched_listed_and_removed() -> Result<()> {
    let (server, cli) = dev_agent()?;
    for (tag, status) in [("blue", "passing"), ("green", "passing"), ("broken", "critical")] {
        server.client().register_in_catalog(format!(
            r#"{{"Node": "h1", "Address": "10.1.0.1", "Service": {{"ID": "{tag}", "Service": "web", "Tags": ["{tag}"]}},
                "Check": {{"CheckID": "{tag}", "Name": "up", "ServiceID": "{tag}", "Status": "{status}"}}}}"#
        ))?;
    }

    play(
        &cli,
        "route list                                                  | 0 | No route found
         route set http://Shop.Example./ web -tag=blue -timeout=90s  | 0 | shop.example leads to web with the tag blue
         route set shop.example/api api -strip-prefix                | 0 | Warning: api has no instance
         route set shop.example web -tag=green                       | 0 | (-timeout=1m30s); before, it led to web with the tag blue
         route list                                                  | 0 | web green 1/1 web -timeout=1m30s shop.example/api api * 0/0 web -strip-prefix

         route set shop.example web -tag=gren                        | 1 | web has no instance with the tag gren
         route set shop.example web -tag=broken                      | 1 | no instance of web with the tag broken is healthy
         route set shop.example api                                  | 1 | nothing changed. Use -force
         route set shop.example web -tag=                            | 1 | the tag is empty
         route set shop.example:8080 web                             | 1 | a host or a port, not both
         route list -service=web                                     | 0 | web green 1/1

         route set shop.example web -tag=broken -force               | 0 | cannot be reached yet
         route set shop.example web -tag=* -timeout=0                | 0 | leads to web; before
         history shop.example                                        | 0 | broken
         history web                                                 | 0 | shop.example

         route remove shop.example                                   | 0 | still has routes with paths
         route remove shop.example                                   | 0 | nothing changed
         route remove shop.example/api/                              | 0 | Removed the route shop.example/api
         route list                                                  | 0 | No route found",
    )
}

#[test]
fn a_service_port_is_a_route_for_both_commands() -> Result<()> {
    let server = Launch::dev().hcl("service_ports { min_port = 5000 max_port = 5999 }").start()?;

    play(
        &server.cli(),
        "services port pg 5432                  | 0 | 5432
         route list                             | 0 | :5432 pg * 0/0 pg -
         route set :5432 pg -tag=primary -force | 0 | before, it led to pg
         services port pg 5432                  | 0 | 5432
         route list                             | 0 | :5432 pg primary
         services port other 5432               | 1 | belongs to the service pg
         services port pg -release              | 1 | rutter route remove :5432
         route set :22 pg                       | 1 | outside the range from 5000 to 5999

         route set :5000 web -protocol=http     | 0 | (-protocol=http)
         services port web                      | 0 | 5000
         services port other 0                  | 0 | 5001
         route remove :5001                     | 0
         services port other                    | 2 | no service port
         services port web -release             | 0
         route list -service=web                | 0 | No route found",
    )
}

#[test]
fn routes_outlive_a_crash_and_return_with_a_backup() -> Result<()> {
    let launch = Launch::durable();
    let backup = launch.dir().join("backup.snap").display().to_string();
    let server = launch.start()?;
    play(
        &server.cli(),
        &format!(
            "route set shop.example web -tag=blue -sticky | 0 | leads to
             route allow shop.example web                 | 0
             snapshot save {backup}                       | 0 | Saved
             route set shop.example web -tag=green -force | 0 | leads to
             route domains shop.example -reset            | 0 | is not reserved"
        ),
    )?;

    server.kill()?;
    let server = launch.start()?;
    play(
        &server.cli(),
        &format!(
            "route list                | 0 | shop.example web green 0/0 web -sticky
             snapshot restore {backup} | 0 | Restored
             route list                | 0 | shop.example web blue 0/0 web -sticky
             route domains             | 0 | shop.example web"
        ),
    )
}

#[test]
fn a_blocking_list_returns_after_a_switch() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let set = cli.run(&["route", "set", "shop.example", "web", "-format=json"])?;
    let index = set.out.parse::<Value>()?["Index"].clone();

    let mut http = server.client();
    let waiter = std::thread::spawn(move || {
        let mut known = index.to_string();
        loop {
            // The agent's own registration can change the index first.
            let response = http.get(&format!("/v1/rutter/routes?index={known}"))?;
            if response.text().contains("green") {
                return anyhow::Ok(());
            }
            known = response.index()?.to_string();
        }
    });

    play(&cli, "route set shop.example web -tag=green -force | 0 | leads to")?;
    waiter.join().expect("it does not panic")
}

#[test]
fn a_route_does_not_open_a_site_that_labels_protect() -> Result<()> {
    let server = Launch::dev().start()?;
    let cli = server.cli();

    for (name, protection) in [
        ("password", "-meta=HAPROXY_0_AUTH=realm:user:hash"),
        ("network", "-tag=HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL=10.0.0.0/8"),
    ] {
        let host = format!("{name}.example");
        let flags = [format!("-name={name}"), format!("-meta=HAPROXY_0_VHOST={host}")];
        cli.output(&["services", "register", &flags[0], &flags[1], protection, "-port=80"])?;

        play(
            &cli,
            &format!(
                "route set {host} {name}              | 0 | (-protected)
                 route set other.{host} {name}        | 1 | open it to everyone
                 route set other.{host} {name} -force | 0"
            ),
        )?;
    }
    Ok(())
}

#[test]
fn a_group_does_not_open_a_port_that_labels_protect() -> Result<()> {
    let (_server, cli) = dev_agent()?;

    play(
        &cli,
        "services register -name=admin -port=80 -service-port=10000 -meta=HAPROXY_0_AUTH=a:b:c | 0 | Registered
         route set :10000 admin -group=external        | 1 | with the labels HAPROXY_GROUP
         route set :10001 admin -group=external        | 1 | open it to everyone
         route set shop.example/admin admin            | 0 | (-protected)
         route set :10001 admin -group=external -force | 0 | leads to admin",
    )
}

#[test]
fn removing_the_last_path_of_a_host_publishes_no_refused_label() -> Result<()> {
    let (_server, cli) = dev_agent()?;

    play(
        &cli,
        "services register -name=web -port=80                                        | 0
         route set shop.example/x web                                                | 0 | leads to web
         services register -name=blog -port=81 -meta=HAPROXY_0_VHOST=shop.example    | 0

         why http://shop.example            | 2 | no route of its host matches
         route remove shop.example/x        | 1 | would expose shop.example;
         route remove shop.example/x -force | 0 | shop.example leads to blog",
    )
}

#[test]
fn a_label_that_a_reserved_domain_refuses_has_no_claim_to_its_host() -> Result<()> {
    let (_server, cli) = dev_agent()?;

    play(
        &cli,
        "route allow shop.example web                                                     | 0
         services register -name=staging -port=80 -meta=HAPROXY_0_VHOST=pay.shop.example  | 0
         services register -name=blog -port=81 -meta=HAPROXY_0_VHOST=blog.example         | 0

         why http://pay.shop.example     | 2 | takes no route that the token may read
         route set pay.shop.example web  | 0 | pay.shop.example leads to web
         route set blog.example web      | 1 | would take blog.example down",
    )
}
