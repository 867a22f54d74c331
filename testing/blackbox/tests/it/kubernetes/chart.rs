//! The Helm chart in both layouts. The real Helm installs it, and its Pods run on a [`Node`].

mod lifecycle;

use super::container::{Texts, secret, selected_key, volume_of_claim};
use super::node::{Node, SERVERS, TOOLS, finish};
use super::*;
use anyhow::Context;
use blackbox::binary::workspace;
use blackbox::cluster::CLIENT;
use blackbox::commands::Cli;
use blackbox::expect::{contains, fails_with};
use blackbox::netns::Host;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::{installed, printed};
use serde_json::json;
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

const WEB: &str = "web-default.service.consul";

/// Where the database of a machine listens: on the test's own machine.
const DATABASE_PORT: u16 = 5432;

/// Values that shorten the waits of a test, or that the manual's example leaves off.
const TEST_VALUES: &str = "--set=metrics.podMonitor.enabled=true \
                           --set=server.extraConfig.autopilot.server_stabilization_time=1s";

fn helm_program() -> PathBuf {
    installed("helm").join("programs/bin/helm")
}

fn chart() -> PathBuf {
    workspace().join("packaging/helm/rutter")
}

/// Installs or upgrades the release with `values.yaml` and these flags.
fn upgrade(cluster: &ControlPlane, flags: &str) -> Result<String> {
    let mut helm = cluster.command(helm_program());
    helm.args(["upgrade", "--install", "rutter"]).arg(chart());
    helm.args(["-n", "rutter", "-f", "values.yaml"]).args(flags.split_whitespace());
    printed(helm)
}

/// The fenced block of the manual that begins with this text.
pub(super) fn block_of_manual(start: &str) -> Result<String> {
    let page = fs::read_to_string(workspace().join("docs/manual/kubernetes.md"))?;
    let mut blocks = page.split("```").filter_map(|block| Some(block.split_once('\n')?.1));

    let block = blocks.find(|block| block.starts_with(start));
    block.map(str::to_owned).with_context(|| format!("no block begins with {start}"))
}

/// Creates the namespaces, an application, and the file with the values of a block in the manual.
fn prepare(cluster: &ControlPlane, values: &str) -> Result<()> {
    let labels = json!({ "pod-security.kubernetes.io/enforce": "restricted" });
    for name in ["rutter", "machines"] {
        let namespace = json!({ "metadata": { "name": name, "labels": labels } });
        cluster.post("/api/v1/namespaces", &namespace)?;
    }

    fs::write(cluster.file("values.yaml"), block_of_manual(values)?)?;
    run_pods(cluster, "web", &[1])
}

/// An application's Pod, which uses the API and the exported Service `db` through their cluster IPs.
struct Application {
    host: Host,
    authority: String,
    token: String,
    _database: TcpListener,
}

impl Application {
    fn start(node: &mut Node, authority: &str, token: &str) -> Result<Application> {
        let file = node.cluster.file("trusted.pem");
        fs::write(&file, authority)?;

        Ok(Application {
            host: node.host(Ipv4Addr::new(10, 0, 77, 60))?,
            authority: file.display().to_string(),
            token: token.to_owned(),
            _database: TcpListener::bind((CLIENT, DATABASE_PORT))?,
        })
    }

    fn request_with(&self, token: &str, path: &str, flags: &[&str]) -> Result<String> {
        let url = format!("https://rutter.rutter.svc:8501/v1/{path}");
        let header = format!("X-Consul-Token: {token}");
        let usual = ["--connect-timeout", "2", "--cacert", &self.authority, "-H", &header, &url];
        self.host.curl(&[&usual[..], flags].concat())
    }

    /// Registers a service of a machine, and waits until the sink has exported it.
    fn export(&self, node: &mut Node, name: &str) -> Result<Exported> {
        let service = json!({ "Service": name, "Port": DATABASE_PORT });
        let body = json!({ "Node": "m1", "Address": CLIENT, "Service": service }).to_string();
        node.until("the registration", |_| {
            self.request_with(&self.token, "catalog/register", &["-X", "PUT", "-d", &body])
        })?;

        node.until(name, |node| Exported::read(node, name))
    }

    /// The ID of the root that signs the certificates of agents with `auto_encrypt`.
    fn active_root(&self, node: &mut Node) -> Result<String> {
        node.until("the active root", |_| {
            let response = self.request_with(&self.token, "connect/ca/roots", &[])?;
            let roots: Value = serde_json::from_str(&response)?;

            let id = text(&roots["ActiveRootID"]);
            ensure!(!id.is_empty(), "{roots}");
            Ok(id.to_owned())
        })
    }

    /// Waits until the Service `db` leads to the machine, and checks that it is still the same object.
    fn reaches(&self, node: &mut Node, database: &Exported) -> Result<()> {
        let now = Exported::read(node, "db")?;
        ensure!(now == *database, "{database:?} has become {now:?}");

        let address = (database.cluster_ip, DATABASE_PORT).into();
        let connect = || Ok(TcpStream::connect_timeout(&address, Duration::from_secs(1))?);
        node.until("a connection to the database", |_| self.host.in_its_network(connect)).map(drop)
    }
}

/// What changes if a Service is deleted and created again.
#[derive(Debug, PartialEq)]
struct Exported {
    uid: String,
    cluster_ip: Ipv4Addr,
}

impl Exported {
    fn read(node: &Node, name: &str) -> Result<Exported> {
        let service = node.cluster.get(&path_of(&format!("services/{name}"), "machines"))?;

        Ok(Exported {
            uid: text(&service["metadata"]["uid"]).to_owned(),
            cluster_ip: text(&service["spec"]["clusterIP"]).parse()?,
        })
    }
}

#[test]
#[ignore = "full tier: other programs"]
fn a_release_keeps_cluster_ips_through_a_lost_volume_an_upgrade_and_a_restore() -> Result<()> {
    programs();
    helm_program();

    on_own_machine(TOOLS, || {
        Node::with(|node| {
            let application = install_servers(node)?;
            let database = application.export(node, "db")?;
            application.reaches(node, &database)?;
            only_the_management_token_may_write(node, &application)?;
            every_pod_is_scraped(node, &application)?;
            only_permitted_names_are_registered(node)?;

            let root = application.active_root(node)?;
            let backup = replace_a_server(node)?;
            application.reaches(node, &database)?;

            an_upgrade_keeps_the_secrets(node, &application)?;
            application.reaches(node, &database)?;

            dns_outlives_the_leader_and_an_agent(node)?;
            restore_onto_new_volumes(node, &application, &backup, &root)?;
            application.reaches(node, &database)?;

            node.cluster.kubectl("delete secret -n rutter rutter-secrets")?;
            fails_with(upgrade(&node.cluster, TEST_VALUES), "their Secret rutter-secrets does not")
        })
    })
}

fn install_servers(node: &mut Node) -> Result<Application> {
    define_pod_monitors(&node.cluster)?;
    prepare(&node.cluster, "# values.yaml with servers")?;
    upgrade(&node.cluster, TEST_VALUES)?;

    node.start_dns()?;
    node.roll_out()?;
    node.resolves(WEB, "10.1.0.1")?;
    node.until("a healthy cluster", |node| node.exec(SERVERS[0], "rutter operator health"))?;

    let authority = &secret(&node.cluster, "rutter-server-tls")?["ca.crt"];
    let token = &secret(&node.cluster, "rutter-secrets")?["management-token"];
    Application::start(node, authority, token)
}

fn only_the_management_token_may_write(node: &mut Node, application: &Application) -> Result<()> {
    let secrets = secret(&node.cluster, "rutter-secrets")?;
    let narrow = ["agent-token", "dns-token", "metrics-token", "sink-token"];
    let removal = ["-X", "PUT", "-d", r#"{"Node": "m1"}"#];

    for token in narrow.iter().map(|key| secrets[*key].as_str()).chain([""]) {
        node.until("a refusal", |_| {
            let result = application.request_with(token, "catalog/deregister", &removal);
            fails_with(result, "lacks permission")
        })?;
    }

    let pods = node.cluster.get(&path_of("pods", "rutter"))?.to_string();
    ensure!(!secrets.values().any(|secret| pods.contains(secret)), "a Pod shows a secret");

    let plain = format!("http://{}:8500/v1/status/leader", node.address(SERVERS[0])?);
    fails_with(application.host.curl(&[&plain]), "Failed to connect")
}

fn only_permitted_names_are_registered(node: &mut Node) -> Result<()> {
    for name in ["vault", "cart"] {
        let mut named = service(name);
        named["metadata"]["annotations"] = json!({ "consul.hashicorp.com/service-name": name });
        node.cluster.post(&path_of("services", "default"), &named)?;
        run_pods(&node.cluster, name, &[9])?;
    }

    // The source sees the Services in their order, so it has judged the first when the second resolves.
    node.resolves("cart.service.consul", "10.1.0.9")?;
    let services =
        node.until("the list", |node| node.exec(SERVERS[0], "rutter catalog services"))?;
    ensure!(!services.contains("vault"), "{services}");
    Ok(())
}

const POD_MONITORS: &str = "/apis/monitoring.coreos.com/v1/namespaces/rutter/podmonitors";

/// Lets the API server store PodMonitors. The Prometheus Operator is not installed, so their schema is not checked.
fn define_pod_monitors(cluster: &ControlPlane) -> Result<()> {
    let any = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    let definition = json!({
        "metadata": { "name": "podmonitors.monitoring.coreos.com" },
        "spec": {
            "group": "monitoring.coreos.com",
            "scope": "Namespaced",
            "names": { "kind": "PodMonitor", "plural": "podmonitors" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": any } }],
        },
    });

    cluster.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition)?;
    eventually("the new kind", || cluster.kubectl("get podmonitors")).map(drop)
}

/// Requests the metrics with nothing but what the PodMonitors say.
fn every_pod_is_scraped(node: &Node, application: &Application) -> Result<()> {
    let authority = node.cluster.file("scraper.pem").display().to_string();
    let mut scraped = Vec::new();

    for monitor in items(&node.cluster.get(POD_MONITORS)?["items"]) {
        let endpoint = &monitor["spec"]["podMetricsEndpoints"][0];
        let tls = &endpoint["tlsConfig"];
        fs::write(&authority, selected_key(&node.cluster, &tls["ca"]["secret"])?)?;

        let token = selected_key(&node.cluster, &endpoint["authorization"]["credentials"])?;
        let header = format!("Authorization: Bearer {token}");
        let scheme = text(&endpoint["scheme"]);
        let url = format!("{scheme}://{}{}", text(&tls["serverName"]), text(&endpoint["path"]));

        for pod in node.pods_with(&monitor["spec"]["selector"]["matchLabels"]) {
            let target =
                format!("::{}:{}", node.address(&pod)?, node.port(&pod, &endpoint["port"])?);
            let flags = ["--cacert", &authority, "--connect-to", &target, "-H", &header, &url];

            let metrics = eventually(&pod, || application.host.curl(&flags))?;
            contains(&metrics, &["rutter_catalog_rows"])?;
            scraped.push(pod);
        }
    }

    ensure!(scraped == node.pods_with(&json!({})), "only {scraped:?} are scraped");
    Ok(())
}

/// One server loses both its volumes. Returns the path of the snapshot that it then saves, as at a first start.
fn replace_a_server(node: &mut Node) -> Result<String> {
    let server = SERVERS[0];
    node.until("a write", |node| node.exec(server, "rutter kv put colour red"))?;

    node.lose_volume(server)?;
    fs::remove_dir_all(volume_of_claim(&node.cluster, &format!("backups-{server}")))?;
    node.until("the new server", |node| node.probe(server, "readinessProbe"))?;

    let peers = node.exec(server, "rutter operator raft list-peers -stale")?;
    ensure!(!peers.contains("false"), "a ready server has no vote: {peers}");

    node.until("a backup", |node| {
        let files = node.exec(server, "rutter snapshot list /backups")?;
        files.split_whitespace().last().map(str::to_owned).context("there is none")
    })
}

/// The upgrade replaces all Pods, and adds a name to the servers' certificate.
fn an_upgrade_keeps_the_secrets(node: &mut Node, application: &Application) -> Result<()> {
    let kept = |node: &Node| -> Result<Vec<Texts>> {
        let names = ["rutter-secrets", "rutter-ca", "rutter-agent-tls"];
        names.iter().map(|name| secret(&node.cluster, name)).collect()
    };
    let before = kept(node)?;

    let flags = format!("{TEST_VALUES} --set=image.tag=next,tls.extraDNSNames={{api.example}}");
    upgrade(&node.cluster, &flags)?;
    node.roll_out()?;
    ensure!(kept(node)? == before, "the upgrade has changed a secret");

    let target = format!("::{}:8501", node.address(SERVERS[0])?);
    let url = "https://api.example/v1/status/leader";
    application.host.curl(&["--cacert", &application.authority, "--connect-to", &target, url])?;

    // The manual renews a certificate in this way before it is due.
    let old = secret(&node.cluster, "rutter-agent-tls")?;
    node.cluster.kubectl("annotate secret -n rutter rutter-agent-tls rutter/renew-after-")?;
    upgrade(&node.cluster, &flags)?;

    let new = secret(&node.cluster, "rutter-agent-tls")?;
    ensure!(new["tls.crt"] != old["tls.crt"], "the certificate was not renewed");
    ensure!(new["ca.crt"] == old["ca.crt"], "the authority has changed");
    Ok(())
}

fn dns_outlives_the_leader_and_an_agent(node: &mut Node) -> Result<()> {
    let agents = node.pods_with(&json!({ "app.kubernetes.io/component": "agent" }));
    for pod in [SERVERS[1], SERVERS[2], &agents[0]] {
        node.halt(pod)?;
    }

    node.until("a server that is not ready", |node| {
        fails_with(node.probe(SERVERS[0], "readinessProbe"), "knows no leader")
    })?;
    node.probe(SERVERS[0], "livenessProbe")?;
    node.probe(&agents[1], "readinessProbe")?;

    // Nobody has queried this name before.
    node.every_query_resolves("db.service.consul", &CLIENT.to_string())?;

    // An agent that starts without servers has nothing to answer with.
    node.halt(SERVERS[0])?;
    node.resume(&agents[0]);
    node.until("a new agent", |node| node.probe(&agents[0], "livenessProbe"))?;
    fails_with(node.probe(&agents[0], "readinessProbe"), "has not received the catalog")
}

fn restore_onto_new_volumes(
    node: &mut Node,
    application: &Application,
    file: &str,
    old_root: &str,
) -> Result<()> {
    SERVERS.iter().try_for_each(|name| node.lose_volume(name))?;
    node.roll_out()?;

    // The sink has worked on the new catalog, which lacks the database. A write would make the restore need `-force`.
    node.until("the sink to wait for a restore", |node| {
        let mut reports = String::new();
        for server in SERVERS {
            let target = format!("::{}:8501", node.address(server)?);
            let flags = ["--connect-to", &target];
            reports += &application.request_with(&application.token, "rutter/sinks", &flags)?;
        }
        contains(&reports, &["restore a backup"])
    })?;
    fails_with(node.exec(SERVERS[0], "rutter kv get -stale colour"), "No key exists")?;
    ensure!(application.active_root(node)? != old_root, "the new cluster has the old root");

    let restore = format!("rutter snapshot restore -secret-file=/etc/rutter/backup/secret {file}");
    node.until("the restore", |node| node.exec(SERVERS[0], &restore))?;
    node.until("the old root", |_| {
        contains(
            &application.request_with(&application.token, "connect/ca/roots", &[])?,
            &[old_root],
        )
    })?;
    ensure!(application.active_root(node)? == old_root, "the old root is not the active one");
    node.until("the key", |node| node.exec(SERVERS[2], "rutter kv get colour"))?;

    // The source, the sink and both agents follow the restored catalog.
    run_pods(&node.cluster, "web", &[2])?;
    application.export(node, "queue")?;
    node.every_query_resolves("db.service.consul", &CLIENT.to_string())?;
    node.every_query_resolves(WEB, "10.1.0.2")?;

    node.until("the sink to take over the database's Service", |node| {
        let owner = |name: &str| -> Result<Value> {
            let mut service =
                node.cluster.get(&path_of(&format!("services/{name}"), "machines"))?;
            Ok(service["metadata"]["labels"]["rutter/cluster"].take())
        };
        ensure!(owner("db")? == owner("queue")?);
        Ok(())
    })?;

    node.until("all five members", |node| {
        let members = node.exec(SERVERS[0], "rutter members -status=alive")?;
        ensure!(members.matches("alive").count() == 5, "{members}");
        Ok(())
    })
}

const GOSSIP_KEY: &str = "i0P+gFTkLPg0h53eNYjydg==";

/// A server as in the production guide.
const EXTERNAL_SERVER: &str = r#"
acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }
auto_encrypt { allow_tls = true }
tls {
  defaults {
    ca_file   = "consul-agent-ca.pem"
    cert_file = "dc1-server-consul-0.pem"
    key_file  = "dc1-server-consul-0-key.pem"
  }
  internal_rpc { verify_incoming = true verify_server_hostname = true }
}"#;

/// Starts it on the test's own machine, and puts its authority into the directory of the cluster.
fn start_external_server(cluster: &ControlPlane) -> Result<Server> {
    let launch = Launch::bare(&["agent", "-server", "-bootstrap", "-node=s1", "-data-dir=data"])
        .args(&["-bind", &CLIENT.to_string(), "-encrypt", GOSSIP_KEY, "-hcl", EXTERNAL_SERVER]);

    for words in [&["tls", "ca", "create"][..], &["tls", "cert", "create", "-server"]] {
        let mut command = Cli::new().command(words);
        command.current_dir(launch.dir());
        printed(command)?;
    }
    fs::copy(launch.dir().join("consul-agent-ca.pem"), cluster.file("consul-agent-ca.pem"))?;

    launch.start_until("a leader", |server| {
        let root = server.cli().env("CONSUL_HTTP_TOKEN", "root");
        root.output(&["operator", "agents", "-require-tokens=true"])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_release_of_agents_connects_a_cluster_to_external_servers() -> Result<()> {
    programs();
    helm_program();

    on_own_machine(TOOLS, || {
        Node::with(|node| {
            prepare(&node.cluster, "# values.yaml with external servers")?;
            let _server = start_external_server(&node.cluster)?;

            let script =
                format!("rutter() {{ \"$RUTTER_BIN\" \"$@\"; }}\n{}", block_of_manual("token()")?);
            let mut shell = node.cluster.command("sh");
            shell.args(["-ec", &script]);
            shell.env("CONSUL_HTTP_TOKEN", "root").env("GOSSIP_KEY", GOSSIP_KEY);
            printed(shell)?;

            upgrade(&node.cluster, &format!("--set=externalServers.join={{{CLIENT}}}"))?;
            node.start_dns()?;
            node.roll_out()?;
            ensure!(node.address(SERVERS[0]).is_err(), "the release has servers");
            node.resolves(WEB, "10.1.0.1")?;

            let authority = &secret(&node.cluster, "servers-ca")?["ca.crt"];
            let application = Application::start(node, authority, "root")?;
            let database = application.export(node, "db")?;
            application.reaches(node, &database)?;

            // Agents with other names take over the source and the sink.
            node.cluster.kubectl("rollout restart -n rutter deployment/rutter-agent")?;
            node.roll_out()?;
            run_pods(&node.cluster, "web", &[2])?;
            node.every_query_resolves(WEB, "10.1.0.2")?;
            application.export(node, "queue")?;
            application.reaches(node, &database)
        })
    })
}

/// The manifests for these values, without a cluster.
fn render(values: &str) -> Result<String> {
    let launch = Launch::bare(&["template", "--set=image.repository=rutter", "--set", values]);
    let home = launch.dir().to_owned();
    let launch = launch.env("HOME", home).env("KUBECONFIG", "none");

    finish(&launch.args(&[chart()]).program(&helm_program()))
}

#[test]
#[ignore = "full tier: other programs"]
fn wrong_values_are_refused_with_their_names() -> Result<()> {
    for (values, cause) in [
        ("syncCatalog.enabled=true", "'syncCatalog' not allowed"),
        ("server.replica=3", "'replica' not allowed"),
        ("server.replicas=2", "/server/replicas"),
        ("backups.interval=daily", "/backups/interval"),
        ("source.serviceNames.shop=web", "/source/serviceNames/shop"),
        ("image.repository=", "Set image.repository"),
        ("tls.serverSecret=own", "Set both tls.serverSecret and tls.agentSecret"),
        ("externalServers.join={s1},tls.agentSecret=own", "set secrets.existingSecret"),
        ("externalServers.join={s1},secrets.existingSecret=own", "set tls.agentSecret"),
    ] {
        fails_with(render(values), cause).context(values)?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn scaling_between_three_and_five_servers_restarts_no_pod() -> Result<()> {
    let values = "secrets.existingSecret=own,tls.serverSecret=servers,tls.agentSecret=agents";
    let three = render(values)?;
    let five = render(&format!("{values},server.replicas=5"))?;

    ensure!(five == three.replace("replicas: 3", "replicas: 5"), "{five}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn with_secrets_of_the_user_every_rendering_is_the_same() -> Result<()> {
    let values = "secrets.existingSecret=own,tls.serverSecret=servers,tls.agentSecret=agents";
    let manifests = render(values)?;

    ensure!(manifests == render(values)?);
    ensure!(!manifests.contains("kind: Secret"));

    let image = concat!("image: \"rutter:", env!("CARGO_PKG_VERSION"), "\"");
    contains(&manifests, &["name: own", "secretName: servers", "secretName: agents", image])
}
