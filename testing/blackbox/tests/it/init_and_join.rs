//! `rutter init` and `rutter join` with `-dir`. The system service is tested in `production_guide`.

use std::fs;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::setup::{Machine, Site, recovery_secret, refused};
use blackbox::tools::require;
use blackbox::wait::{SOON, let_pass};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

fn prints(machine: &Machine, arguments: &[&str], parts: &[&str]) -> Result<()> {
    eventually(&arguments.join(" "), || contains(&machine.rutter(arguments)?, parts))
        .with_context(|| machine.log())
}

fn is_healthy(server: &Machine, members: u8) -> Result<()> {
    prints(server, &["status"], &[&format!(" {members} alive"), "Nothing needs attention"])
}

/// Defines the service `web` in a file, and sends the agent SIGHUP.
fn define_web(agent: &Machine, port: u16) -> Result<()> {
    let definition = format!("service {{ name = \"web\" port = {port} }}");
    fs::write(agent.dir().join("config/web.hcl"), definition)?;

    Ok(kill(Pid::from_raw(agent.pid()?.cast_signed()), Signal::SIGHUP)?)
}

#[test]
#[ignore = "full tier: namespaces"]
fn seven_commands_secure_five_machines() -> Result<()> {
    require(&["curl", "dig"]);
    let site = Site::new()?;
    let mut first = site.machine("s1", 1)?;

    first.init(&[])?;
    let for_servers = first.rutter(&["invite", "-server", "-uses=2"])?;
    let for_agents = first.rutter(&["invite", "-service=web", "-uses=2"])?;

    let mut others = Vec::new();
    for (name, number) in ["s2", "s3", "a1", "a2"].into_iter().zip(2..) {
        let mut machine = site.machine(name, number)?;
        machine.spawn(&["join", if name.starts_with('s') { &for_servers } else { &for_agents }])?;
        others.push(machine);
    }
    others.iter_mut().try_for_each(Machine::wait_until_ready)?;

    is_healthy(&first, 5)?;
    prints(&first, &["status"], &["deny by default", "gossip on, TLS between nodes verified"])?;
    prints(&first, &["operator", "agents"], &["Require tokens: true"])?;

    define_web(&others[2], 8080)?;
    for machine in others.iter().chain([&first]) {
        let dig = ["dig", "@127.0.0.1", "-p", "8600", "+short", "web.service.consul"];
        eventually("the service in DNS", || contains(&machine.host.run(&dig)?, &["10.0.0.4"]))?;

        let anonymous =
            machine.host.run(&["curl", "-s", "--noproxy", "*", "127.0.0.1:8500/v1/kv/a"])?;
        contains(&anonymous, &["Permission denied"])?;

        let arguments = fs::read_to_string(format!("/proc/{}/cmdline", machine.pid()?))?;
        ensure!(
            !arguments.contains(&for_servers) && !arguments.contains(&for_agents),
            "{arguments}"
        );
    }

    let roots = first.home().join("roots.pem").display().to_string();
    fs::write(&roots, first.rutter(&["credentials", "-roots"])?)?;
    for url in ["https://10.0.0.2:8501/ui/", "https://s2:8501/ui/", "https://s1:8501/ui/"] {
        let page = first.host.curl(&["--cacert", &roots, "--resolve", "s2:8501:10.0.0.2", url])?;
        contains(&page, &["<html"])?;
    }

    // The first server has nothing in retry_join.
    first.init(&[])?;
    ensure!(recovery_secret(&first.log()).is_none(), "every start logs the recovery secret");
    is_healthy(&first, 5)?;

    replace_first_server(&mut first, &others[0])
}

fn replace_first_server(first: &mut Machine, second: &Machine) -> Result<()> {
    first.kill();
    fs::remove_dir_all(first.dir().join("data"))?;

    refused(first.init(&[]), "No second cluster was created")?;
    refused(first.rutter(&["validate", "node/config"]).map(drop), "join it again")?;

    let invitation = eventually("a leader", || second.rutter(&["invite", "-server"]))?;
    first.join(&invitation, &[])?;
    is_healthy(first, 5)
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_scheduled_backup_and_one_secret_bring_back_the_cluster_and_its_agents() -> Result<()> {
    let site = Site::new()?;
    let mut first = site.machine("s1", 1)?;
    let mut second = site.machine("s2", 2)?;
    let mut agent = site.machine("a1", 3)?;

    first.init(&["-datacenter=paris", "-domain=example"])?;
    let secret = recovery_secret(&first.log()).context("no recovery secret")?;
    agent.join(&first.rutter(&["invite", "-service=web"])?, &[])?;
    first.rutter(&["kv", "put", "mode", "live"])?;

    let keyring = fs::read(first.dir().join("data/serf/local.keyring"))?;
    let [old_key]: [String; 1] = serde_json::from_slice(&keyring)?;
    let new_key = first.rutter(&["keygen"])?;
    for (flag, key) in [("-install", &new_key), ("-use", &new_key), ("-remove", &old_key)] {
        first.rutter(&["keyring", flag, key])?;
    }

    // A server saves its first backup as soon as it has joined.
    second.join(&first.rutter(&["invite", "-server"])?, &[])?;
    prints(&second, &["snapshot", "list", "node/backups"], &[".snap"])?;
    let backup = second.home().join(second.rutter(&["snapshot", "list", "node/backups"])?);

    let mut late = site.machine("late", 4)?;
    late.join(&first.rutter(&["invite"])?, &[])?;

    late.kill();
    second.kill();
    first.kill();
    fs::remove_dir_all(first.dir())?;
    fs::remove_dir_all(first.home().join(".config"))?;

    let flags = ["-restore", &backup.display().to_string(), "-secret-file=secret"];
    fs::write(first.home().join("secret"), "wrong")?;
    refused(first.init(&flags), "the recovery secret is wrong")?;
    ensure!(!first.dir().exists(), "a wrong secret has left files");

    fs::write(first.home().join("secret"), secret + "\r\n")?;
    first.init(&flags)?;
    prints(&first, &["kv", "get", "mode"], &["live"])?;

    // Repeating the command must not restore the backup again.
    first.rutter(&["kv", "put", "mode", "later"])?;
    first.init(&flags)?;
    prints(&first, &["kv", "get", "mode"], &["later"])?;

    // The backup lacks the tokens of this agent.
    late.join(&first.rutter(&["invite"])?, &[])?;

    define_web(&agent, 8081)?;
    prints(&first, &["services", "find", "web"], &["10.0.0.3:8081"]).with_context(|| agent.log())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_mistake_costs_neither_the_invitation_nor_the_node() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.first_server()?;
    let mut stranger = site.machine("other", 2)?;
    let mut agent = site.machine("a1", 3)?;
    let invitation = server.rutter(&["invite"])?;

    let taken = stranger.host.in_its_network(|| Ok(TcpListener::bind("127.0.0.1:18500")?))?;
    for (flag, cause) in [
        ("-http-port=18500", "in use"),
        ("-hcl=no_such_key = 1", "no_such_key"),
        ("-hcl=server = true", "server = false"),
        ("-datacenter=paris", "paris"),
        ("-server", "role"),
        ("-data-dir=data", "use -dir"),
    ] {
        refused(stranger.join(&invitation, &[flag]), cause)?;
        ensure!(!stranger.dir().exists(), "{flag} has left files");
    }
    drop(taken);

    fs::write(agent.home().join("invitation"), &invitation)?;
    agent.join("-invitation-file=invitation", &["-node=web-1", "-http-port=18500"])?;

    stranger.init(&[])?;
    refused(agent.join(&stranger.rutter(&["invite"])?, &[]), "another cluster")?;
    refused(agent.join(&invitation, &["-node=web-2"]), "this node is web-1")?;
    refused(agent.init(&[]), "already joined")?;

    // A further invitation adds its service.
    agent.join(&server.rutter(&["invite", "-service=db"])?, &[])?;
    agent.rutter(&["services", "register", "-name=db"])?;

    let laptop = site.machine("laptop", 4)?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;
    is_healthy(&laptop, 2)?;

    // The node starts with its earlier flags, and needs neither its servers nor its invitation for that.
    server.kill();
    fs::remove_file(agent.home().join("invitation"))?;
    agent.spawn(&["join", "-invitation-file=invitation"])?;
    eventually("the agent", || contains(&agent.log(), &["'web-1'", "http=127.0.0.1:18500"]))
}

/// Kills a command again and again, each time as soon as it has written the next of its files.
fn interrupt(machine: &mut Machine, arguments: &[&str], files: &str) -> Result<String> {
    let mut output = String::new();

    for file in files.split(' ') {
        machine.spawn(arguments)?;

        // The steps are only milliseconds apart, which is less than the pauses of `eventually`.
        let began = Instant::now();
        while !machine.dir().join(file).exists() {
            ensure!(began.elapsed() < SOON, "no {file}:\n{}", machine.log());
            let_pass(Duration::from_micros(200));
        }

        machine.kill();
        output += &machine.log();
    }
    Ok(output)
}

#[test]
#[ignore = "full tier: namespaces"]
fn init_and_join_continue_wherever_they_are_killed() -> Result<()> {
    const OF_INIT: &str = "setup setup/state.json config/setup.hcl data/recovery.secret data/identity data/serf \
                           data/ca data/tls data/secure.json ../.config";
    const OF_JOIN: &str = "setup setup/node-secret setup/state.json config/setup.hcl data/serf data/secure.json ../.config";

    for _ in 0..testkit::scheduled::size(1, 10) {
        let site = Site::new()?;
        let mut server = site.machine("s1", 1)?;

        let output = interrupt(&mut server, &["init"], OF_INIT)?;
        server.init(&[])?;

        let secret = recovery_secret(&(output + &server.log())).context("no recovery secret")?;
        contains(&fs::read_to_string(server.dir().join("data/recovery.secret"))?, &[&secret])?;
        let tokens = server.rutter(&["acl", "token", "list"])?;
        ensure!(tokens.matches("from rutter init").count() == 2, "{tokens}");

        let mut agent = site.machine("a1", 2)?;
        let invitation = server.rutter(&["invite"])?;
        interrupt(&mut agent, &["join", &invitation], OF_JOIN)?;
        agent.join(&invitation, &[])?;
        is_healthy(&server, 2)?;
    }
    Ok(())
}

/// A machine that needs no ARP to reach the machines up to the number `last`.
///
/// All namespaces share the kernel's 1,024 dynamic neighbour entries, which 33 gossiping machines exhaust.
fn with_static_neighbours(site: &Site, number: u8, last: u8) -> Result<Machine> {
    let machine = site.machine(&format!("n{number}"), number)?;

    let mut batch = format!("link set eth0 address 02:00:00:00:00:{number:02x}\n");
    for other in (1..=last).filter(|other| *other != number) {
        batch +=
            &format!("neighbour add 10.0.0.{other} lladdr 02:00:00:00:00:{other:02x} dev eth0\n");
    }

    let file = machine.home().join("neighbours");
    fs::write(&file, batch)?;
    machine.host.run(&["ip", "-batch", &file.display().to_string()])?;
    Ok(machine)
}

#[test]
#[ignore = "full tier: namespaces"]
fn many_agents_join_at_once_and_a_reinstalled_one_returns() -> Result<()> {
    let count = testkit::scheduled::size(3, 50);
    let site = Site::new()?;
    let mut server = with_static_neighbours(&site, 1, count + 1)?;
    server.init(&[])?;
    let invitation = server.rutter(&["invite", &format!("-uses={}", count + 1)])?;

    let agents = (0..count).map(|number| with_static_neighbours(&site, number + 2, count + 1));
    let mut agents = agents.collect::<Result<Vec<_>>>()?;
    for agent in &mut agents {
        agent.spawn(&["join", &invitation])?;
    }
    agents.iter_mut().try_for_each(Machine::wait_until_ready)?;

    agents[0].kill();
    fs::remove_dir_all(agents[0].dir())?;
    agents[0].join(&invitation, &[])?;
    is_healthy(&server, count + 1)
}
