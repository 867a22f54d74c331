//! The changed defaults that concern this machine's configuration, each with what to set if 0.3's behaviour is needed.
//!
//! A step uses only keys that 0.3 accepts, so that it can be taken before the upgrade, and taking it ends its mention.

use crate::blocks::{AdapterBlocks, adapter_blocks, layers_of, merged_blocks};
use crate::keys::own::{SINK, SNAPSHOT, SOURCE};
use crate::layers::Layers;
use crate::steps::Step;
use crate::values::{is_off, is_off_or_empty, items, scalar};
use crate::{Config, Loaded};
use catalog::Acl;
use gocompat::settings::{Form, Key};
use rutter_core::TokenUse;

/// A key of a source or sink whose default has changed.
struct ChangedDefault {
    kind: &'static str,
    key: &'static str,
    /// The default of 0.3.
    before: &'static str,
    /// What the block does from the upgrade on, as in "the sink will …".
    change: &'static str,
}

const fn changed(
    kind: &'static str,
    key: &'static str,
    before: &'static str,
    change: &'static str,
) -> ChangedDefault {
    ChangedDefault { kind, key, before, change }
}

#[rustfmt::skip]
const CHANGED_DEFAULTS: &[ChangedDefault] = &[
    changed("haproxy", "trusted_proxies", r#"["NETWORK"]"#, "ignore the forwarding headers of a CDN or proxy in front of it"),
    changed("haproxy", "trusted_services", r#"["SERVICE"]"#, "withhold each app whose labels have HAProxy's syntax or a file's path"),
    changed("haproxy", "admin_bind", r#""*:9090""#, "close port 9090, with its health check and metrics, to other machines"),
    changed("haproxy", "appid_bind", r#""*:9091""#, "close port 9091 to other machines"),
    changed("haproxy", "dual_stack", "false", "listen on IPv6 too"),
    changed("haproxy", "reuse_connections", "false", "keep its connections to instances open"),
    changed("haproxy", "stream_responses", "false", "pass each part of a response on at once"),
    changed("haproxy", "log_requests", "true", "log only the requests that fail"),
    changed("haproxy", "timeout_client", r#""30s""#, "wait 10m for a silent client"),
    changed("haproxy", "timeout_server", r#""30s""#, "wait 10m for a silent instance"),
    changed("vip", "explicit_ranges", r#"["NETWORK"]"#, "ignore each virtual IP whose label names an address"),
    changed("docker", "explicit", "false", "register only the containers with a SERVICE_NAME"),
];

/// The steps for a machine that runs 0.3 with this configuration.
pub fn steps(loaded: &Loaded) -> Vec<String> {
    let mut steps = of_node(loaded);

    for name in merged_blocks() {
        // Only in `snapshot` did a block without its required key extend an earlier block.
        let required: &[&str] = if name == SNAPSHOT { &["path"] } else { &[] };
        steps.extend(of_merging(name, &layers_of(&loaded.blocks, name), required));
    }

    for word in [SOURCE, SINK] {
        for blocks in adapter_blocks(&loaded.blocks, word, "", &mut Vec::new()) {
            steps.extend(of_adapter(loaded, word, &blocks));
        }
    }
    steps
}

fn of_node(loaded: &Loaded) -> Vec<String> {
    let Loaded { config, own, exposure, .. } = loaded;
    let mut steps = Vec::new();

    let openings = exposure.openings(&config.secured);
    if !openings.is_empty() && !exposure.is_chosen {
        steps.push(format!(
            "this agent is open to its network: {}. It will still start with this data directory, and `status` will \
             report it. Run `rutter operator secure`, or set RUTTER_INSECURE=1 for the agent",
            exposure.describe(&openings)
        ));
    }

    if config.server && own.drain_scope.is_none() {
        steps.push(
            "a drain of SERVICE@NODE will also cover the instances that start there later. If your rollouts rely on \
             the opposite, set drain_scope = \"program\""
                .to_owned(),
        );
    }

    if config.server && own.snapshot.is_none() {
        steps.push(
            "this server will keep 30 hourly snapshots in its data directory. To choose their place and number, add a \
             block `snapshot`"
                .to_owned(),
        );
    }

    if writes_without_token(config)
        && !has_token(config, TokenUse::Registration)
        && loaded.definitions.iter().any(|(_, it)| it.token().is_none())
    {
        steps.push(
            "this agent will need a token for the services and checks in its files. Set \
             acl.tokens.config_file_service_registration"
                .to_owned(),
        );
    }

    let cloud_map = layers_of(&loaded.blocks, "cloud_map");
    let has_vpcs = cloud_map.get("vpcs").is_some_and(|it| !is_off_or_empty(&it.tree));
    if has_vpcs && cloud_map.get("vpc_default").is_none() {
        steps.push(
            "cloud_map will hide each private zone whose VPC is not in `vpcs`. List that VPC's networks, or set \
             vpc_default = \"all\""
                .to_owned(),
        );
    }
    steps
}

fn of_adapter(loaded: &Loaded, word: &str, blocks: &AdapterBlocks) -> Vec<String> {
    let AdapterBlocks { name, layers, .. } = blocks;
    let kind = blocks.kind.to_ascii_lowercase();
    let block = format!("{word} {kind:?} {name:?}");

    let mut changes = Vec::new();
    for ChangedDefault { key, before, change, .. } in
        CHANGED_DEFAULTS.iter().filter(|it| it.kind == kind && layers.get(it.key).is_none())
    {
        changes.push(format!("{change}; to prevent that, set {key} = {before}"));
    }
    changes.extend(special_change(loaded, word, &kind, layers).into_iter().map(str::to_owned));

    let mut steps = Vec::from_iter(changes.iter().map(|change| format!("{block} will {change}")));
    steps.extend(of_merging(&block, layers, &required_keys(word, &kind)));
    steps
}

/// The changes that depend on more than one key.
fn special_change(loaded: &Loaded, word: &str, kind: &str, layers: &Layers) -> Vec<&'static str> {
    let is_on = |key| layers.get(key).is_some_and(|it| !is_off(&it.tree));
    let mut changes = Vec::new();

    if kind == "haproxy" && !is_on("auth_on_all") {
        changes.push(
            "ask for the password in HAPROXY_{n}_AUTH at every port of its app; give it to those clients, and set \
             auth_on_all = true",
        );
    }
    if kind == "haproxy" && texts(layers, "groups").iter().any(|group| group == "*") {
        changes
            .push("open the ports of an app to the network only if it has the label HAPROXY_GROUP");
    }
    if kind == "vip" && is_on("service_ports") && layers.get("service_port_address").is_none() {
        changes.push(
            "close its service ports to other machines; to prevent that, set service_port_address = \"0.0.0.0\"",
        );
    }
    if kind == "template" && opens_nginx_everywhere(layers) {
        changes.push(
            "make nginx listen on loopback only; to prevent that, put listen=0.0.0.0:PORT into `variables`, or for \
             streams address=0.0.0.0",
        );
    }
    if word == SOURCE && kind == "kubernetes" && !is_on("service_names") {
        changes.push(
            "refuse an annotation that claims a name of another namespace; to share names, list them in `service_names`",
        );
    }
    if word == SOURCE && kind == "ecs" {
        changes.push(
            "give separate names to the services that `rutter doctor` reports as merged; to choose the names, tag their \
             tasks with discovery.service",
        );
    }
    if word == SINK && has_default_token_on_joined_machine(loaded) && !is_on("token") {
        changes.push("read with the machine's token in place of acl.tokens.default; to prevent that, set `token`");
    }
    if word == SOURCE && writes_without_token(&loaded.config) && !is_on("token") {
        changes.push("need a token that may write its services; set `token`");
    }
    if word == SOURCE && loaded.config.server && is_on("token") && !is_on("enforce_permissions") {
        changes.push(
            "remove the services that its token may not write; grant those that `rutter sources` lists as refused, \
             and set enforce_permissions = true",
        );
    }
    changes
}

/// Whether this is a client agent that 0.3 let register anything on its node, although ACLs deny.
fn writes_without_token(config: &Config) -> bool {
    let denies = matches!(config.access.acl, Acl::On(settings) if !settings.default_allows);

    denies
        && !config.server
        && !has_token(config, TokenUse::Agent)
        && !has_token(config, TokenUse::Default)
}

/// Whether a built-in template for nginx gets no address, which in 0.3 meant all addresses.
fn opens_nginx_everywhere(layers: &Layers) -> bool {
    let has_address = |variable: &String| match variable.split_once('=') {
        Some(("listen", value)) => value.contains(':'),
        Some((name, _)) => name == "address",
        None => false,
    };

    texts(layers, "source").iter().any(|source| source.starts_with("builtin:nginx-"))
        && !texts(layers, "variables").iter().any(has_address)
}

fn has_default_token_on_joined_machine(Loaded { config, .. }: &Loaded) -> bool {
    config.secured.has(Step::Certificates)
        && has_token(config, TokenUse::Dns)
        && has_token(config, TokenUse::Default)
}

fn has_token(config: &Config, of: TokenUse) -> bool {
    !config.access.tokens[of as usize].0.is_empty()
}

/// The items of a key; one for a string, and none if it is not set.
fn texts(layers: &Layers, key: &str) -> Vec<String> {
    let given = layers.get(key).map(|it| items(&it.tree)).unwrap_or_default();

    given.iter().filter_map(scalar).collect()
}

fn required_keys(word: &str, kind: &str) -> Vec<&'static str> {
    let keys: Option<&[Key]> = if word == SOURCE {
        integration::each(|it| it.sources).find(|it| it.kind == kind).map(|it| it.keys)
    } else {
        integration::each(|it| it.sinks).find(|it| it.kind == kind).map(|it| it.keys)
    };

    let required =
        keys.into_iter().flatten().filter(|it| matches!(it.form, Form::Text | Form::Texts));
    required.map(|key| key.name).collect()
}

/// In 0.3, a block with all `required` keys replaced an earlier such block, whose other keys will apply again.
fn of_merging(block: &str, layers: &Layers, required: &[&str]) -> Vec<String> {
    let mut complete = layers.0.iter().filter(|layer| required.iter().all(|key| layer.sets(key)));
    let Some(last) = complete.next_back() else { return Vec::new() };

    let mut steps = Vec::new();
    for replaced in complete {
        for member in replaced.members().into_iter().filter(|it| !last.sets(&it.key)) {
            let what = format!(
                "{} will apply, because the blocks {block} will merge; remove it if it should not",
                member.key
            );
            steps.push(replaced.locate(member.place, &what));
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Inputs;

    /// What `rutter join` of 0.3 writes for the load balancer of the production guide.
    const PRODUCTION_BALANCER: &str = r#"sink "haproxy" "edge" {
        groups = ["external"] bind_http_https = true dual_stack = true reuse_connections = true stream_responses = true
        timeout_client = "10m" timeout_server = "10m" log_requests = false auth_on_appid = true trusted_proxies = []
        trusted_services = [] auth_on_all = true admin_bind = "127.0.0.1:9090" appid_bind = "127.0.0.1:9091" }"#;

    fn steps_of(files: &[&str]) -> Vec<String> {
        integration::install(bundle::ALL);

        // An open agent is accepted only with the data directory of 0.3.
        let data = tempfile::tempdir().unwrap();
        std::fs::write(data.path().join("lock"), "").unwrap();

        let mut fragments =
            vec![format!(r#"data_dir = {:?} bind_addr = "127.0.0.1""#, data.path())];
        fragments.extend(files.iter().map(|text| (*text).to_owned()));
        steps(&Inputs { fragments, ..Inputs::default() }.load().unwrap())
    }

    #[test]
    fn each_step_is_named_until_it_is_taken() {
        for (configuration, expected, step) in [
            (
                r#"client_addr = "0.0.0.0""#,
                "RUTTER_INSECURE=1",
                r#"acl { default_policy = "allow" }"#,
            ),
            ("server = true", "drain_scope", r#"drain_scope = "program""#),
            ("server = true", "hourly snapshots", r#"snapshot { path = "/b" }"#),
            (
                r#"sink "haproxy" "a" { groups = ["a"] }"#,
                "close port 9090",
                r#"sink "haproxy" "a" { admin_bind = "0.0.0.0:9090" }"#,
            ),
            (
                r#"sink "haproxy" "a" { groups = ["a"] }"#,
                "at every port",
                r#"sink "haproxy" "a" { auth_on_all = true }"#,
            ),
            (
                r#"sink "vip" "a" { service_ports = true }"#,
                "close its service ports",
                r#"sink "vip" "a" { service_port_address = "0.0.0.0" }"#,
            ),
            (
                r#"source "docker" "a" {}"#,
                "SERVICE_NAME",
                r#"source "docker" "a" { explicit = false }"#,
            ),
            (
                r#"server = true source "file" "a" { path = "/a" token = "t" }"#,
                "may not write",
                r#"source "file" "a" { enforce_permissions = true }"#,
            ),
            (
                r#"sink "template" "a" { source = "builtin:nginx-services" destination = "/a" }"#,
                "nginx listen on loopback",
                r#"sink "template" "a" { variables = ["listen=0.0.0.0:7000"] }"#,
            ),
            (
                r#"acl { enabled = true default_policy = "deny" } service { name = "web" }"#,
                "will need a token",
                r#"acl { tokens { config_file_service_registration = "t" } }"#,
            ),
            (
                r#"acl { enabled = true default_policy = "deny" } source "docker" "a" {}"#,
                "will need a token",
                r#"source "docker" "a" { token = "t" }"#,
            ),
            (
                r#"cloud_map { vpcs { a = ["10.0.0.0/8"] } }"#,
                "private zone",
                r#"cloud_map { vpc_default = "all" }"#,
            ),
            (
                "xds { port = 8505 }\nxds {}",
                "flags-1.hcl:1: port will apply",
                "xds { port = 8506 }",
            ),
        ] {
            let is_named = |steps: Vec<String>| steps.iter().any(|it| it.contains(expected));

            assert!(is_named(steps_of(&[configuration])), "{configuration}");
            assert!(!is_named(steps_of(&[configuration, step])), "{step}");
        }
    }

    #[test]
    fn a_machine_from_the_production_guide_has_no_steps() {
        let extension = r#"sink "haproxy" "edge" { maxconn = 99 }"#;

        assert_eq!(steps_of(&[PRODUCTION_BALANCER, extension]), [""; 0]);
    }
}
