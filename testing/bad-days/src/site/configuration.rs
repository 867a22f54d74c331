//! The configuration files of the nodes.

use anyhow::Result;
use blackbox::cluster::CLIENT;

use super::{DOMAIN, HAPROXY_TEMPLATES, HTTP_SOCKET, Site, Token};
use crate::cast::{Datacenter, Node, Orchestrator, Protection, Service};
use crate::observers::TEMPLATE;
use crate::world::{ECS_REGISTRY, SINK_NAMESPACE};

/// Certificates last for a part of a day, so that every node renews its certificate during and after the mishaps.
const SHORT_CERTIFICATES: &str =
    r#"connect { enabled = true ca_config { leaf_cert_ttl = "30s" skip_validate = true } }"#;

/// The names of Mesos-DNS and of Cloud Map, and xDS.
const FURTHER_PROTOCOLS: &str = r#"mesos_dns {} cloud_map {} xds { listener = "0.0.0.0" }"#;

impl Site {
    pub(super) fn write_configuration(&self, node: Node) -> Result<()> {
        let role = match node {
            Node::S1 | Node::S2 | Node::S3 => self.server_settings(),
            Node::A1 | Node::A2 => {
                let socket = self.machine(node).file(HTTP_SOCKET);
                format!(
                    r#"xds {{}} addresses {{ http = "127.0.0.1 unix://{}" }}"#,
                    socket.display()
                )
            }
            Node::Edge => {
                std::fs::create_dir_all(self.machine(node).file(HAPROXY_TEMPLATES))?;
                self.edge_settings()
            }
            Node::T1 | Node::B1 => self.secondary_settings(node),
        };
        let parts = [self.common_settings(node), role, self.protection_settings(node)];

        // The name sorts after `setup.hcl`, so the DNS token that a mishap deletes overrides the token from `join`.
        self.machine(node).configure("site.hcl", &parts.join("\n"))
    }

    /// Gives all nodes the gossip key with which a new node begins.
    pub fn configure_gossip_key(&self, key: &str) -> Result<()> {
        // Otherwise a new node gets the key by `-prepare` or with its invitation.
        if self.protection != Protection::AutoEncrypt {
            return Ok(());
        }

        for &node in &self.nodes {
            self.machine(node).configure("key.hcl", &format!("encrypt = {key:?}"))?;
        }
        Ok(())
    }

    fn common_settings(&self, node: Node) -> String {
        let data = self.machine(node).data();
        let servers = match node.datacenter() {
            Datacenter::Primary => addresses(&Node::SERVERS),
            Datacenter::Secondary => addresses(&[Node::T1]),
        };

        format!(
            r#"data_dir = {data:?}
            retry_join = {servers:?}
            retry_interval = "3s"
            recursors = ["{CLIENT}"]"#
        )
    }

    fn server_settings(&self) -> String {
        let url =
            |system: Orchestrator| format!("http://{}.{DOMAIN}:{}", system.name(), system.port());
        let marathon = url(Orchestrator::Marathon);
        let mesos = url(Orchestrator::Mesos);
        let ecs = url(Orchestrator::Ecs);
        let expected_servers =
            if self.protection == Protection::Init { 0 } else { Node::SERVERS.len() };

        format!(
            r#"server = true
            bootstrap_expect = {expected_servers}
            autopilot {{ server_stabilization_time = "1s" }}
            {FURTHER_PROTOCOLS}
            source "marathon" "main" {{ urls = ["{marathon}"] resync = "5s" }}
            source "mesos" "main" {{ masters = ["{mesos}"] resync = "5s" }}
            source "ecs" "main" {{
              region = "{region}" anonymous = true endpoint = "{ecs}" clusters = ["prod"]
              interval = "2s" services_interval = "2s"
              registries {{ "{ECS_REGISTRY}" = ["prod.local/{cart}"] }}
            }}
            {kubernetes}"#,
            region = fakes::ecs::REGION,
            cart = Service::Cart,
            kubernetes = self.kubernetes_settings(),
        )
    }

    fn secondary_settings(&self, node: Node) -> String {
        // `join` writes all of these settings.
        if self.invites_secondary() {
            return String::new();
        }

        let mut settings = r#"datacenter = "dc2" primary_datacenter = "dc1""#.to_owned();
        if node == Node::T1 {
            let primary = addresses(&Node::SERVERS);
            settings += &format!(
                r#" server = true bootstrap_expect = 1 retry_join_wan = {primary:?} retry_interval_wan = "3s""#
            );
        }
        settings
    }

    fn kubernetes_settings(&self) -> String {
        let Some(kubeconfig) = &self.kubeconfig else { return String::new() };
        let exported = Service::OF_AGENTS.map(Service::name);
        let reader = self.secret(Token::Reader);

        format!(
            r#"source "kubernetes" "main" {{ kubeconfig = {kubeconfig:?} add_namespace = false }}
            sink "kubernetes" "main" {{
              kubeconfig = {kubeconfig:?} namespace = "{SINK_NAMESPACE}" services = {exported:?} token = "{reader}"
            }}"#
        )
    }

    fn edge_settings(&self) -> String {
        let edge = self.machine(Node::Edge);
        let haproxy = edge.file("haproxy.cfg");
        let templates = edge.file(HAPROXY_TEMPLATES);
        let rendered = edge.file("rendered");
        let reader = self.secret(Token::Reader);
        let virtual_ips = self.secret(Token::VirtualIps);

        format!(
            r#"{FURTHER_PROTOCOLS}
            sink "haproxy" "edge" {{
              token = "{reader}" groups = ["external"] config = {haproxy:?} templates = {templates:?} maxconn = 200
            }}
            sink "template" "list" {{ token = "{reader}" contents = {TEMPLATE:?} destination = {rendered:?} }}
            sink "vip" "l4lb" {{ token = "{virtual_ips}" datapath = "kernel" }}"#
        )
    }

    fn protection_settings(&self, node: Node) -> String {
        let dns = self.secret(Token::Dns);
        let tokens = match !Node::AGENTS.contains(&node) || self.protection == Protection::Init {
            true => format!(r#"tokens {{ dns = "{dns}" }}"#),
            false => format!(
                r#"tokens {{ dns = "{dns}" agent = "{}" }}"#,
                self.secret(Token::Agent(node))
            ),
        };

        match self.protection {
            Protection::None => String::new(),
            Protection::OperatorSecure | Protection::Init
                if node.is_server() || node == Node::T1 =>
            {
                format!("acl {{ {tokens} }}\n{SHORT_CERTIFICATES}")
            }
            Protection::OperatorSecure | Protection::Init => format!("acl {{ {tokens} }}"),
            Protection::AutoEncrypt => {
                let tls = self.tls_settings(node);
                format!("acl {{ enabled = true default_policy = \"deny\" {tokens} }}\n{tls}")
            }
        }
    }

    /// The settings for TLS from "Use your own CA" in `tls.md`.
    fn tls_settings(&self, node: Node) -> String {
        let authority = self.file("consul-agent-ca.pem");

        if !node.is_server() && node != Node::T1 {
            return format!(
                "tls {{
                  defaults {{ ca_file = {authority:?} }}
                  internal_rpc {{ verify_outgoing = true verify_server_hostname = true }}
                }}
                auto_encrypt {{ tls = true }}"
            );
        }

        let number = if node == Node::T1 { 0 } else { node as usize };
        let stem = format!("{}-server-consul-{number}", node.datacenter().name());
        let certificate = self.file(&format!("{stem}.pem"));
        let key = self.file(&format!("{stem}-key.pem"));
        format!(
            "tls {{
              defaults {{ ca_file = {authority:?} cert_file = {certificate:?} key_file = {key:?} }}
              internal_rpc {{ verify_incoming = true verify_server_hostname = true }}
            }}
            auto_encrypt {{ allow_tls = true }}
            {SHORT_CERTIFICATES}"
        )
    }
}

fn addresses(nodes: &[Node]) -> Vec<String> {
    nodes.iter().map(|node| node.address().to_string()).collect()
}
