//! `rutter join -docker` on a machine with a narrow token.

use std::fs;
use std::io::Seek;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::rutter;
use blackbox::docker::{Docker, NAME_SERVER, TOOLS, eventually, require_docker};
use blackbox::expect::{contains, equals};
use blackbox::own_machine::on_own_machine;
use blackbox::server::Process;
use blackbox::setup::{Machine, Site};
use blackbox::tools::{self, require};
use tempfile::TempDir;

/// A web server on port 80, as a user who owns no file.
const WEB: &str = "--user 1234 busybox sh -c 'echo hello > /tmp/index.html; exec httpd -f -h /tmp'";

/// Starts a cluster, and returns its server with an invitation for the service web.
fn cluster(site: &Site) -> Result<(Machine, String)> {
    let server = site.first_server()?;

    let invitation = server.rutter(&["invite", "-service=web"])?;
    Ok((server, invitation))
}

/// Joins the test's own machine, on which the daemon will run.
fn join(home: &Path, invitation: &str) -> Result<Process> {
    let resolv_conf = home.join("resolv.conf");
    fs::write(&resolv_conf, format!("nameserver {NAME_SERVER}\n"))?;
    tools::run(&["mount", "--bind", &resolv_conf.to_string_lossy(), "/etc/resolv.conf"])?;

    let log = home.join("log");
    let mut command = Command::new(rutter());
    command.args(["join", invitation, "-docker", "-dir=node", "-node=d1"]);
    command.current_dir(home).env_clear().env("HOME", home);
    let agent = Process::log_to(&mut command, &log)?;

    eventually("the advice of join", || {
        let output = fs::read_to_string(&log)?;
        contains(&output, &["--dns=172.17.0.1"])?;
        contains(&output, &["CONSUL_HTTP_ADDR=172.17.0.1:8500"])
    })?;
    Ok(agent)
}

/// A line of the shell with which a container registers a service, using its mounted token.
fn registration(container: &str, service: &str) -> String {
    format!(
        r#"docker exec -e 'BODY={service}' {container} sh -c '{{
            printf "PUT /v1/agent/service/register HTTP/1.0\r\nX-Consul-Token: %s\r\n" "$(cat /run/rutter.token)"
            printf "Content-Length: %s\r\n\r\n%s" ${{#BODY}} "$BODY"
        }} > /tmp/request; nc 172.17.0.1 8500 -e sh -c "cat /tmp/request; cat >&2"'"#
    )
}

/// Waits until another machine gets a response from the only healthy instance of a service.
fn is_served(client: &Machine, service: &str, endpoint: &str) -> Result<()> {
    eventually(&format!("{service} at {endpoint}"), || {
        equals(client.rutter(&["services", "find", service])?, endpoint)?;

        contains(&client.host.curl(&[endpoint])?, &["hello"])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn one_flag_registers_containers_and_gives_them_names_and_the_api() -> Result<()> {
    require_docker();
    on_own_machine(&[TOOLS, &["dnsmasq"]].concat(), || {
        let site = Site::new()?;
        let (server, invitation) = cluster(&site)?;
        site.connect_this_process(2)?;

        // The bridge appears after the agent has started.
        let home = TempDir::new()?;
        let _agent = join(home.path(), &invitation)?;
        let docker = Docker::start("")?;
        super::image::name_server(&docker)?;

        docker.sh(&format!("docker run -d -p 8081:80 -l SERVICE_NAME=web {WEB}"))?;
        is_served(&server, "web", "10.0.0.2:8081")?;

        let token = home.path().join("node/data/containers/token");
        docker.sh(&format!(
            "docker network create project
             docker run -d --name own --network project --dns=172.17.0.1 -p 8082:80 -v {}:/run/rutter.token:ro {WEB}",
            token.display()
        ))?;
        docker.prints("docker exec own wget -q -O - http://web.service.consul:8081/", "hello")?;
        docker.prints("docker exec own nslookup -type=a www.example.com", "192.0.2.7")?;

        let check = r#"{"HTTP": "http://localhost/", "Interval": "1s"}"#;
        let shop =
            registration("own", &format!(r#"{{"Name": "shop", "Port": 80, "Check": {check}}}"#));
        docker.prints(&shop, "403 Forbidden")?;

        server.rutter(&["nodes", "grant", "d1", "-service=shop"])?;
        docker.prints(&shop, "200 OK")?;
        is_served(&server, "shop", "10.0.0.2:8082")?;

        let unpublished = registration("own", r#"{"Name": "web", "Port": 81}"#);
        docker.prints(&unpublished, "Publish it with `-p 81`").map(drop)
    })
}

/// Gives a machine the bridge that a daemon would create.
fn add_bridge(machine: &Machine, address: &str) -> Result<()> {
    let line = format!(
        "ip link add docker0 type bridge; ip address add {address}/16 dev docker0; ip link set docker0 up"
    );
    machine.host.run(&["sh", "-ec", &line]).map(drop)
}

/// Waits until the API and DNS respond at this address of the bridge.
fn bridge_is_served(machine: &Machine, address: &str, token: &str) -> Result<()> {
    eventually(&format!("the agent at {address}"), || {
        let nodes = format!("{address}:8500/v1/catalog/nodes");
        contains(
            &machine.host.curl(&["-H", &format!("X-Consul-Token: {token}"), &nodes])?,
            &["s1"],
        )?;

        let dig = ["dig", &format!("@{address}"), "+short", "+tries=1", "s1.node.consul"];
        contains(&machine.host.run(&dig)?, &["10.0.0.1"])
    })
}

/// Waits until an open token file has another token than this one.
fn next_token(mut file: &fs::File, earlier: &str) -> Result<String> {
    eventually("a new token", || {
        file.rewind()?;
        let token = std::io::read_to_string(file)?;
        ensure!(token != earlier);
        Ok(token)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn containers_find_all_services_and_register_the_granted_ones_but_get_no_policy() -> Result<()> {
    require(&["curl", "dig"]);
    let site = Site::new()?;
    let (server, _) = cluster(&site)?;
    let rules = r#"key_prefix "" { policy = "read" } service "consul" { policy = "deny" }"#;
    server.rutter(&["acl", "policy", "create", "-name=keys", "-rules", rules])?;
    server.rutter(&["kv", "put", "password", "secret"])?;

    let mut machine = site.machine("d1", 2)?;
    add_bridge(&machine, "172.17.0.1")?;
    machine.join(&server.rutter(&["invite"])?, &["-docker"])?;
    let file = machine.dir().join("data/containers/token");
    let mounted = eventually("the token file", || Ok(fs::File::open(&file)?))?;
    let reading = next_token(&mounted, "")?;
    bridge_is_served(&machine, "172.17.0.1", &reading)?;

    server.rutter(&["nodes", "grant", "d1", "-service=web", "-policy=keys"])?;
    let token = next_token(&mounted, &reading)?;
    bridge_is_served(&machine, "172.17.0.1", &reading)?;

    let header = format!("X-Consul-Token: {token}");
    let send = |arguments: &[&str]| {
        machine.host.curl(&[&["--no-fail-with-body", "-H", &header], arguments].concat())
    };
    for agent in ["172.17.0.1:8500", "127.0.0.1:8500"] {
        contains(&send(&[&format!("{agent}/v1/health/service/consul")])?, &["s1"])?;
        contains(&send(&[&format!("{agent}/v1/kv/password")])?, &["lacks permission"])?;
    }

    let register = |name: &str| {
        let body = format!(r#"{{"Name": "{name}", "Address": "10.0.0.2", "Port": 80}}"#);
        send(&["-X", "PUT", "-d", &body, "172.17.0.1:8500/v1/agent/service/register"])
    };
    contains(&register("db")?, &["rutter nodes grant d1 -service=db"])?;
    eventually("the instance", || {
        register("web")?;
        server.rutter(&["services", "find", "web"])
    })?;

    // The secret is no token of the cluster, and the machine's token is never shown in its place.
    ensure!(server.rutter(&["kv", "get", &format!("-token={token}"), "password"]).is_err());
    let of_services = fs::read_to_string(machine.dir().join("data/services.token"))?;
    ensure!(!send(&["172.17.0.1:8500/v1/acl/token/self"])?.contains(of_services.trim()));
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_flag_is_added_later_follows_the_bridge_and_ends_with_a_reset() -> Result<()> {
    require(&["curl", "dig"]);
    let site = Site::new()?;
    let (server, _) = cluster(&site)?;

    let operator = server.rutter(&["credentials", "-token"])?;
    let default_token = format!("-hcl=acl {{ tokens {{ default = {operator:?} }} }}");
    let mut machine = site.machine("d1", 2)?;
    machine.join(&server.rutter(&["invite"])?, &[&default_token])?;

    contains(&machine.rutter(&["join", "-dir=node", "-docker"])?, &["rutter nodes grant d1"])?;
    let config = machine.dir().join("config/docker-host.hcl");
    let edited = fs::read_to_string(&config)? + "# mine\n";
    fs::write(&config, &edited)?;
    contains(&machine.rutter(&["join", "-dir=node", "-docker"])?, &["already running"])?;
    ensure!(fs::read_to_string(&config)? == edited);

    // An open file, like a mounted one, would not follow a rename.
    let file = machine.dir().join("data/containers/token");
    let mounted = eventually("the token file", || Ok(fs::File::open(&file)?))?;
    let reading = next_token(&mounted, "")?;
    server.rutter(&["nodes", "grant", "d1", "-service=web"])?;
    let token = next_token(&mounted, &reading)?;

    for address in ["172.17.0.1", "172.17.0.1", "172.18.0.1"] {
        let _absent_at_first = machine.host.run(&["ip", "link", "delete", "docker0"]);
        add_bridge(&machine, address)?;
        bridge_is_served(&machine, address, &token)?;
    }

    machine.host.curl(&["127.0.0.1:8500/v1/acl/tokens"])?;
    for query in ["", "?token=anonymous"] {
        let url = format!("172.18.0.1:8500/v1/acl/tokens{query}");
        contains(&machine.host.curl(&["--no-fail-with-body", &url])?, &["needs a token"])?;
    }

    machine.rutter(&["reset", "-dir=node", "-force"])?;
    ensure!(!config.exists() && fs::read(&file)?.is_empty());
    Ok(())
}
