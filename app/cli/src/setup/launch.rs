//! Starts a node that is set up, waits until it is a member of its cluster, and tells the user what to do next.

use super::configuration::{FLAGS, LOAD_BALANCER};
use super::docker;
use super::init::SECRET_VARIABLE;
use super::place::Place;
use super::saved_token;
use super::state::{Origin, Owed, State};
use super::systemd::{self, systemctl};
use crate::output::{self, items};
use anyhow::{Context, anyhow, bail, ensure};
use client::{Client, Query};
use config::Config;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long a started node may take to become a member before the user is told why it has not.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// What happens if the node is no member after [`READY_TIMEOUT`].
#[derive(Clone, Copy)]
pub enum OnTimeout {
    /// The command fails, and leaves the agent running.
    Fail,
    /// The agent in the foreground warns once, and keeps waiting.
    Warn,
}

/// Where this machine reaches the agent's HTTP port; `None` if it is off, or not known before the start.
pub fn local_api(config: &Config) -> Option<SocketAddr> {
    let port = config.ports.http.filter(|port| *port != 0)?;
    server::reachable(&Vec::from_iter(config.http.iter().map(|ip| SocketAddr::new(*ip, port))))
}

/// Prints the one secret that the operator must keep.
pub fn print_recovery_secret(data: &Path) -> anyhow::Result<()> {
    let file = data.join(cluster::RECOVERY_SECRET_FILE);
    let secret = server::snapshots::read_secret(&file)
        .with_context(|| format!("cannot read {}", file.display()))?;

    output::print(&format!(
        "\nRecovery secret: {}\n\nKeep it away from the servers, such as in your password manager. If you lose all \
         servers,\n`rutter init -restore=FILE` rebuilds the cluster from a backup and this secret.\n",
        secret.0
    ));
    Ok(())
}

/// Enables and starts the system service.
pub fn start_service(config: &Config, needs_restart: bool) -> anyhow::Result<()> {
    if let Some(address) = local_api(config)
        && address.to_string() != "127.0.0.1:8500"
        && !Path::new(systemd::APPLICATIONS).join("agent.conf").exists()
    {
        systemd::write_for_applications("agent.conf", &format!("CONSUL_HTTP_ADDR={address}"))?;
    }

    systemd::prepare_start()?;
    systemctl("enable")?;

    systemctl(if needs_restart { "restart" } else { "start" }).context(
        "the node is set up, but its service did not start. Read `journalctl -u rutter`, and rerun the command",
    )
}

/// What the agent reads after its own directory: the user's paths, and then the saved flags again, which override them.
pub fn later_paths(config_paths: &[PathBuf], flags: Option<PathBuf>) -> Vec<PathBuf> {
    if config_paths.is_empty() {
        return Vec::new();
    }

    config_paths.iter().cloned().chain(flags).collect()
}

/// Replaces this process by the agent, which also takes the invitation out of the process list. Returns only an error.
pub fn become_agent(directory: &Path, state: &State, is_in_image: bool) -> anyhow::Error {
    // The agent restarts by this path, so a link that an upgrade redirects must stay a link.
    let program = server::wiring::own_program();
    let config = Place::Directory(directory.to_owned()).config();
    let flags = Some(config.join(FLAGS)).filter(|file| file.exists());

    let mut agent = Command::new(&program);
    if is_in_image {
        agent.arg(crate::entrypoint::WORD);
    }
    agent.arg("agent").arg(format!("-config-dir={}", config.display()));
    for path in later_paths(&state.config_paths, flags) {
        agent.arg("-config-file").arg(path);
    }
    agent.arg(format!("-setup-dir={}", directory.display())).env_remove(SECRET_VARIABLE);

    anyhow!("cannot run {}: {}", program.display(), agent.exec())
}

/// Runs [`finish`] beside the agent that [`become_agent`] has started.
pub fn finish_in_background(directory: PathBuf, config: Config) {
    std::thread::spawn(move || {
        let place = Place::Directory(directory);
        let Ok(Some(state)) = State::load(&place) else { return };

        if let Err(error) = finish(&place, &state, &config, OnTimeout::Warn) {
            output::eprint(&format!("Warning: {error:#}"));
        }
    });
}

/// Waits until the running node is a member, installs DNS if that was requested, and prints the next steps.
pub fn finish(
    place: &Place,
    state: &State,
    config: &Config,
    on_timeout: OnTimeout,
) -> anyhow::Result<()> {
    let Some(address) = local_api(config) else {
        server::banner::say(&next_steps(place, state, config));
        ensure!(
            !state.installs_dns,
            "-dns needs a fixed HTTP port; run `rutter dns install -http-addr=ADDRESS`"
        );
        return Ok(());
    };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client = runtime.block_on(async {
        let client = wait_until_member(address, state, config, on_timeout).await?;

        if state.owed == Some(Owed::Reload) {
            let reloaded = client.put("/v1/agent/reload", &Query::new(), "").await;
            reloaded.context(
                "the running agent has not applied its new configuration; run `rutter reload`",
            )?;
        }
        if place.config().join(LOAD_BALANCER).exists() {
            wait_for_certificates(&client).await;
        }
        anyhow::Ok(client)
    })?;
    server::banner::say(&next_steps(place, state, config));

    if state.installs_dns {
        runtime.block_on(crate::dns::install(&client)).map_err(|failure| {
            anyhow!(
                "the node runs, but -dns failed; `rutter dns install` tries again.\n{}",
                failure.text
            )
        })?;
    }

    if state.serves_docker {
        let has_resolver =
            state.installs_dns || runtime.block_on(docker::connect_resolver(place, &client));
        server::banner::say(&docker::next_steps(state, config, has_resolver));
    }
    Ok(())
}

/// A boot script may send clients to a load balancer as soon as `join` returns. The node is set up in any case.
async fn wait_for_certificates(client: &Client) {
    let began = Instant::now();
    let query = Query::new().with_timeout(READY_TIMEOUT);

    while let Err(cause) = client.get("/v1/rutter/ready", &query).await {
        if began.elapsed() >= READY_TIMEOUT {
            return output::eprint(&format!(
                "Warning: the node is not ready: {cause}. See `rutter sinks`."
            ));
        }
        tokio::time::sleep((began.elapsed() / 5).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
    }
}

/// Returns a client with a token that works.
async fn wait_until_member(
    agent: SocketAddr,
    state: &State,
    config: &Config,
    on_timeout: OnTimeout,
) -> anyhow::Result<Client> {
    let began = Instant::now();
    let mut has_warned = false;
    let gossip_port = match config.ports.serf_wan {
        Some(port) if state.awaits_primary => port,
        _ => config.ports.serf_lan,
    };

    loop {
        let cause = match check_with_any_token(agent, state, config).await {
            Ok(client) => return Ok(client),
            Err(cause) => cause,
        };

        if began.elapsed() >= READY_TIMEOUT && !has_warned {
            let problem = format!(
                "{} is set up and keeps trying, but is not yet a full member: {cause:#}. Check that the servers run, \
                 and that all nodes reach each other at the gossip port ({}, TCP and UDP)",
                state.node, gossip_port
            );
            match on_timeout {
                OnTimeout::Fail => bail!(problem),
                OnTimeout::Warn => output::eprint(&format!("Warning: {problem}")),
            }
            has_warned = true;
        }

        // Back off, because many nodes may be waiting for the same busy server.
        tokio::time::sleep((began.elapsed() / 5).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
    }
}

/// Checks the node with the first of the user's tokens that exists.
async fn check_with_any_token(
    agent: SocketAddr,
    state: &State,
    config: &Config,
) -> anyhow::Result<Client> {
    for token in saved_token::candidates(state, config) {
        let client = saved_token::client_with(agent, &token)?;

        match check_member(&client, state, config).await {
            Ok(()) if token == state.user_token => {
                if let Err(error) = saved_token::replace_dead(state, config, agent).await {
                    output::eprint(&format!(
                        "Warning: your saved token was not checked: {error:#}"
                    ));
                }
                return Ok(client);
            }
            Ok(()) => return Ok(client),
            Err(_) if saved_token::is_dead(&client).await => {}
            Err(cause) => return Err(cause),
        }
    }

    // The node needs none of its user's tokens, and its token for DNS may read nodes.
    let client = saved_token::client_with(agent, &config.access.dns_token().0)?;
    check_alive(&client, state)
        .await
        .context("the cluster accepts none of this machine's tokens")?;

    output::eprint(
        "Warning: your saved token was deleted. To get a new one, run `rutter join` here with an invitation from \
         `rutter invite -operator` or `rutter invite -user`.",
    );
    Ok(client)
}

async fn check_alive(client: &Client, state: &State) -> anyhow::Result<()> {
    let query = Query::new().with_timeout(READY_TIMEOUT);

    let checks = client.get_json(&client::path("/v1/health/node/", &state.node), &query).await?;
    let is_alive =
        items(&checks).iter().any(|it| it["CheckID"] == "serfHealth" && it["Status"] == "passing");
    ensure!(is_alive, "the leader does not list the node as alive");
    Ok(())
}

async fn check_member(client: &Client, state: &State, config: &Config) -> anyhow::Result<()> {
    check_alive(client, state).await?;

    if state.is_server {
        let query = Query::new().with_timeout(READY_TIMEOUT);
        let raft = client.get_json("/v1/operator/raft/configuration", &query).await?;
        let votes = items(&raft["Servers"])
            .iter()
            .any(|it| it["Node"] == state.node && it["Voter"] == true);
        ensure!(votes, "the server has no vote");
    }

    if state.awaits_primary {
        check_link(client, &config.primary_datacenter).await?;
    }
    Ok(())
}

/// Checks that a new datacenter and the primary have each read the other's catalog.
async fn check_link(client: &Client, primary: &str) -> anyhow::Result<()> {
    let query = Query::new().with_timeout(READY_TIMEOUT);

    let replication = client.get_json("/v1/acl/replication", &query).await?;
    ensure!(
        replication["ReplicatedIndex"].as_u64().is_some_and(|index| index > 0),
        "it has not copied the ACLs of {primary}, whose servers it must reach at their WAN addresses"
    );

    let accepted =
        client.get_json("/v1/acl/token/self", &query.with_some("dc", Some(primary))).await;
    accepted.with_context(|| {
        format!("the servers of {primary} have not reached this server's port for servers")
    })?;
    Ok(())
}

/// Another address that the first server could have taken. It has no peer whose route would decide between them.
fn other_address(advertised: IpAddr) -> Option<IpAddr> {
    net::host::addresses().ok()?.into_iter().find(|&other| {
        other != advertised
            && other.is_ipv4() == advertised.is_ipv4()
            && net::host::is_worth_keeping(other)
    })
}

fn next_steps(place: &Place, state: &State, config: &Config) -> String {
    let role = if state.is_server { "a server" } else { "a client agent" };
    let mut text = format!(
        "{} is ready as {role} of {}, at {}. Its configuration is in {}.\n",
        state.node,
        state.datacenter,
        config.advertise,
        place.config().display()
    );

    if let Some(port) = config.ports.https.filter(|port| state.is_server && *port != 0) {
        text += &format!(
            "The web UI is at https://{}/ui/. `rutter credentials -roots` prints the CA for your browser,\n\
             and `rutter credentials -token` prints your token.\n",
            SocketAddr::new(config.advertise, port)
        );
    }

    if config.advertise.is_loopback() {
        text += "Other machines cannot reach that address. To let them join, rerun the command with -advertise=IP.\n";
    } else if !net::host::is_own(config.advertise) {
        text += "Warning: no interface of this machine has that address. Unless NAT forwards it here, rerun the command\n\
                 with the right -advertise=IP.\n";
    } else if let (Origin::Init, Some(other)) = (&state.origin, other_address(config.advertise)) {
        text += &format!(
            "This machine has further addresses, such as {other}. To use one, rerun the command with -advertise=IP.\n"
        );
    }

    let shell = if *place == Place::Service { "" } else { ", in another shell" };
    let is_first_server = state.awaits_primary || !matches!(state.origin, Origin::Join(_));
    text += &match state.services.first() {
        _ if is_first_server => format!(
            "\nNext{shell}, create invitations, and run `rutter join INVITATION` on the other machines:\n\n  \
             rutter invite -server -uses=2    # for two more servers\n  \
             rutter invite -service=web       # for a machine that runs the service web\n"
        ),
        _ if state.serves_docker => String::new(),
        Some(service) => format!(
            "\nNext{shell}, start your program:\n\n  rutter run -name={service} -port=0 -- PROGRAM\n"
        ),
        None => {
            format!("\nNext{shell}, list the nodes with `rutter members`.\n")
        }
    };
    text
}
