//! The cluster of the matrix, on five hosts without a port for plain HTTP, and the systems that its sources read.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::aws::{SECRET, text};
use blackbox::cluster::{CLIENT, eventually};
use blackbox::commands::Cli;
use blackbox::netns::{Host, Network};
use blackbox::server::{Launch, Process};
use blackbox::tasks::Apps;
use blackbox::tools::{printed, run};
use fakes::ecs::{ACCESS_KEY_ID, REGION, SECRET_ACCESS_KEY};
use fakes::kubernetes::ControlPlane;
use fakes::{Agent, Cluster, Docker, Ecs, Marathon, Mesos};
use serde_json::json;
use tempfile::TempDir;

use super::clients::{Boto3, Caller, Client};
use super::{FINDS_ALL, FINDS_OTHERS};

/// The hosts. Those that write and those that read are different ones, and none of them starts as the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Node {
    Leader,
    WritingServer,
    ReadingServer,
    WritingAgent,
    ReadingAgent,
}

const NODES: [Node; 5] = [
    Node::Leader,
    Node::WritingServer,
    Node::ReadingServer,
    Node::WritingAgent,
    Node::ReadingAgent,
];

/// The nodes at which all ways out are used.
pub const READERS: [Node; 2] = [Node::ReadingServer, Node::ReadingAgent];

/// The namespace of Cloud Map, which is also that of the source for ECS.
pub const NAMESPACE: &str = "prod.local";

/// The address of the Mesos agent that runs all tasks. Like those of the other instances, the test has it.
pub const MESOS_AGENT: Ipv4Addr = Ipv4Addr::new(10, 0, 77, 101);

/// How often ECS is read and tasks are checked.
const INTERVAL: Duration = Duration::from_secs(2);

const GOSSIP_KEY: &str = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=";

const TEMPLATE: &str = "{{ range services }}{{ range service .Name }}\
                        {{ .Name }} {{ .Address }}:{{ .Port }}\n{{ end }}{{ end }}";

impl Node {
    fn name(self) -> String {
        format!("n{}", self as u8 + 1)
    }

    pub fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, 77, self as u8 + 1)
    }

    fn is_server(self) -> bool {
        !matches!(self, Node::WritingAgent | Node::ReadingAgent)
    }
}

/// Everything that runs.
pub struct Site {
    /// Three clusters of Mesos: sources read the Marathon of the first, the master of the second, and both of the third.
    pub apps: [Apps; 3],
    masters: [Mesos; 2],
    pub ecs: Ecs,
    pub docker: Docker,
    pub kubernetes: ControlPlane,
    pub boto3: Boto3,
    pub xds_client: PathBuf,
    /// The ids of [`NAMESPACE`] and of its hosted zone.
    pub namespace: String,
    pub zone: String,
    agents: Vec<Process>,
    hosts: Vec<Host>,
    directory: TempDir,
    _network: Network,
}

impl Site {
    /// Starts all processes, without waiting for them.
    pub fn start(xds_client: PathBuf) -> Result<Site> {
        let network = Network::new()?;
        let directory = TempDir::new()?;
        network.connect_this_process(CLIENT)?;
        let here = SocketAddr::from((CLIENT, 0));
        let start_apps = || {
            let cluster = Cluster::new(here.ip(), vec![Agent::at(MESOS_AGENT)], INTERVAL);
            anyhow::Ok(Apps { marathon: Marathon::live(here, 1, &cluster)?, cluster })
        };
        let apps = [start_apps()?, start_apps()?, start_apps()?];
        let hosts = NODES.iter().map(|node| network.host(&node.name(), node.address()));
        let mut site = Site {
            masters: [
                Mesos::live(here, 1, &apps[1].cluster)?,
                Mesos::live(here, 2, &apps[2].cluster)?,
            ],
            apps,
            ecs: Ecs::start_at(here, 1)?,
            docker: Docker::start(here, 1)?,
            kubernetes: ControlPlane::start_at(here.ip())?,
            boto3: Boto3::start(&directory.path().join("consul-agent-ca.pem"))?,
            xds_client,
            namespace: String::new(),
            zone: String::new(),
            agents: Vec::new(),
            hosts: hosts.collect::<Result<_>>()?,
            directory,
            _network: network,
        };
        site.tls(&["ca", "create"])?;
        for node in NODES {
            site.agents.push(site.launch(node)?.spawn()?);
        }
        Ok(site)
    }

    /// Waits for the cluster, and creates what readers need: their tokens, a prepared query and the namespace.
    pub fn prepare(&mut self) -> Result<()> {
        let root = self.client(Node::WritingServer, Caller::ROOT);
        eventually("three voters and five nodes", || {
            let servers = root.get("/v1/operator/raft/configuration")?["Servers"].take();
            ensure!((0..3).all(|nth| servers[nth]["Voter"] == true), "{servers}");
            let alive = root.get("/v1/health/state/passing")?;
            ensure!(alive[NODES.len() - 1].is_object(), "{alive}");
            Ok(())
        })?;
        self.issue(Caller::READER, &format!("{FINDS_OTHERS} {FINDS_ALL}"))?;
        self.issue(Caller::STRANGER, FINDS_OTHERS)?;
        let template = json!({ "Type": "name_prefix_match" });
        let service = "${name.suffix}";
        let query =
            json!({ "Name": "find-", "Template": template, "Service": { "Service": service } });
        root.send("POST", "/v1/query", &query)?;
        let input = json!({ "Name": NAMESPACE, "Vpc": "vpc-1" });
        let created = root.cloud_map("create_private_dns_namespace", input)?;
        let operation =
            root.cloud_map("get_operation", json!({ "OperationId": created["OperationId"] }))?;
        let zones = root.route53("list_hosted_zones", json!({}))?;
        self.namespace = text(&operation["Operation"]["Targets"]["NAMESPACE"])?;
        self.zone = text(&zones["HostedZones"][0]["Id"])?;
        Ok(())
    }

    pub fn client(&self, node: Node, caller: Caller) -> Client<'_> {
        Client { site: self, node, caller }
    }

    pub fn host(&self, node: Node) -> &Host {
        &self.hosts[node as usize]
    }

    /// The certificate of the CA.
    pub fn authority(&self) -> String {
        self.directory.path().join("consul-agent-ca.pem").display().to_string()
    }

    /// A file or directory of a node.
    pub fn path(&self, node: Node, name: &str) -> PathBuf {
        self.directory.path().join(node.name()).join(name)
    }

    /// Creates the token of a caller, with these rules.
    pub fn issue(&self, caller: Caller, rules: &str) -> Result<()> {
        let root = self.client(Node::WritingServer, Caller::ROOT);
        let name = caller.key();
        root.put("/v1/acl/policy", &json!({ "Name": name, "Rules": rules }))?;
        let token = json!({ "SecretID": caller.token(), "Policies": [{ "Name": name }] });
        root.put("/v1/acl/token", &token)
    }

    /// Replaces the rules of a caller's token.
    pub fn set_rules(&self, caller: Caller, rules: &str) -> Result<()> {
        let root = self.client(Node::WritingServer, Caller::ROOT);
        let name = caller.key();
        let id = text(&root.get(&format!("/v1/acl/policy/name/{name}"))?["ID"])?;
        root.put(&format!("/v1/acl/policy/{id}"), &json!({ "Name": name, "Rules": rules }))
    }

    /// Gives the test another address of the network.
    pub fn add_address(&self, address: Ipv4Addr) -> Result<()> {
        run(&["ip", "address", "replace", &format!("{address}/24"), "dev", "eth0"]).map(drop)
    }

    /// The output of all nodes.
    pub fn report(&self) -> String {
        let outputs = NODES.iter().zip(&self.agents);
        outputs.map(|(node, agent)| format!("\n---- {node:?}\n{}", agent.output())).collect()
    }

    /// Runs `rutter tls`, and returns the files that it has saved.
    fn tls(&self, words: &[&str]) -> Result<Vec<PathBuf>> {
        let mut command = Cli::new().command(&[&["tls"], words].concat());
        command.current_dir(self.directory.path());
        let output = printed(command)?;
        let saved = output.lines().filter_map(|line| line.strip_prefix("==> Saved "));
        Ok(saved.map(|name| self.directory.path().join(name)).collect())
    }

    fn launch(&self, node: Node) -> Result<Launch> {
        let mut config = self.protection(node)?;
        let own = match node {
            Node::Leader => "bootstrap = true".to_owned(),
            Node::WritingServer => {
                format!(
                    r#"source "file" "static" {{ path = {:?} }}"#,
                    self.path(node, "services.d")
                )
            }
            Node::WritingAgent => {
                let host = self.docker.host();
                let token = Caller::ROOT.token();
                format!(r#"source "docker" "own" {{ host = {host:?} token = "{token}" }}"#)
            }
            Node::ReadingServer | Node::ReadingAgent => self.sinks(node),
        };
        config += &own;
        if node.is_server() {
            config += &self.servers();
        }
        for name in ["config.d", "services.d"] {
            std::fs::create_dir_all(self.path(node, name))?;
        }
        std::fs::write(self.path(node, "config.d/agent.hcl"), config)?;
        let launch = Launch::bare(&["agent", "-config-dir"]).args(&[self.path(node, "config.d")]);
        let environment = [
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_ENDPOINT_URL", &self.ecs.url()),
            ("AWS_REGION", REGION),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY),
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
            ("NO_PROXY", &CLIENT.to_string()),
            // A debug build of the SDK requires a root certificate, and this machine has none.
            ("SSL_CERT_FILE", "/etc/ssl/cert.pem"),
        ];
        let launch =
            environment.into_iter().fold(launch, |launch, (name, value)| launch.env(name, value));
        Ok(launch.under(&self.host(node).enter()))
    }

    /// The configuration that all nodes have.
    fn protection(&self, node: Node) -> Result<String> {
        let role = if node.is_server() { "-server" } else { "-client" };
        let address = format!("-additional-ipaddress={}", node.address());
        let files = self.tls(&["cert", "create", role, &address])?;
        let (cert, key) = files.first().zip(files.get(1)).context("no certificate")?;
        let data = self.path(node, "data");
        let authority = self.authority();
        let dns = Caller::READER.token();
        let leader = Node::Leader.address();
        let keys: String =
            Caller::all().map(|one| format!("{} = {SECRET:?}\n", one.key())).collect();
        let tokens = Caller::all().filter(|one| *one != Caller::ANONYMOUS);
        let tokens: String =
            tokens.map(|one| format!("{} = {:?}\n", one.key(), one.token())).collect();
        Ok(format!(
            r#"data_dir = {data:?} client_addr = "0.0.0.0" encrypt = "{GOSSIP_KEY}"
            retry_join = ["{leader}"] retry_interval = "200ms"
            ports {{ http = -1 https = 8501 dns_tls = 853 }}
            tls {{
              defaults {{ ca_file = {authority:?} cert_file = {cert:?} key_file = {key:?} }}
              internal_rpc {{ verify_incoming = true verify_outgoing = true verify_server_hostname = true }}
              dialects = ["cloud_map", "mesos_dns"]
            }}
            acl {{ enabled = true default_policy = "deny" tokens {{ dns = "{dns}" }} }}
            mesos_dns {{}}
            xds {{ tls = true }}
            cloud_map {{ consul_namespace = "consul" access_keys {{ {keys} }} acl_tokens {{ {tokens} }} }}
            "#
        ))
    }

    /// The configuration of the servers. Any of them may be the one that reads a source.
    fn servers(&self) -> String {
        let [alone, _, both] = self.apps.each_ref().map(|apps| apps.marathon.url());
        let [master, master_of_both] = self.masters.each_ref().map(Mesos::url);
        let root = Caller::ROOT.token();
        let kubeconfig = self.kubernetes.file("kubeconfig");
        format!(
            r#"
            server = true autopilot {{ server_stabilization_time = "0s" }}
            acl {{ tokens {{ initial_management = "{root}" }} }}
            source "marathon" "alone" {{ urls = ["{alone}"] }}
            source "marathon" "both" {{ urls = ["{both}"] }}
            source "mesos" "alone" {{ masters = ["{master}"] }}
            source "mesos" "both" {{ masters = ["{master_of_both}"] }}
            source "kubernetes" "prod" {{ kubeconfig = {kubeconfig:?} add_namespace = false }}
            source "ecs" "prod" {{ interval = "{INTERVAL:?}" services_interval = "{INTERVAL:?}" }}
            "#
        )
    }

    fn sinks(&self, node: Node) -> String {
        let config = self.path(node, "haproxy.cfg");
        let rendered = self.path(node, "rendered");
        let name = node.name();
        let token = Caller::READER.token();
        format!(
            r#"
            sink "haproxy" "edge" {{ token = "{token}" groups = ["external"] config = {config:?} run_dir = "/run/{name}" }}
            sink "template" "list" {{ token = "{token}" contents = {TEMPLATE:?} destination = {rendered:?} }}
            sink "vip" "l4lb" {{ token = "{token}" datapath = "user" range = "127.0.0.0/8" }}
            "#
        )
    }
}
