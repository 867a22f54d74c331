//! The keys of the block `source "ecs"`, and their values in the form in which they are used.

use super::documents::{Addresses, last_segment};
use gocompat::settings::{Key, Reach, Settings};
use model::Text;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use url::Url;

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

const SHORTEST: Duration = Duration::from_millis(100);
const HOUR: Duration = seconds(3600);

const REGION: Key = Key::text_or("region", "the region, instead of that of the environment", "");
const CLUSTERS: Key =
    Key::texts_or("clusters", "the names or ARNs of the clusters; without any, all are read", &[]);
const INTERVAL: Key =
    Key::duration("interval", "how often the tasks are read", seconds(10), SHORTEST, HOUR);
const PUSH_INTERVAL: Key = Key::duration(
    "push_interval",
    "how often running tasks without a health check are described while events arrive",
    seconds(60),
    SHORTEST,
    HOUR,
);
const SERVICES_INTERVAL: Key = Key::duration(
    "services_interval",
    "how often the services are read",
    seconds(60),
    SHORTEST,
    HOUR,
);
pub(crate) const STALE_AFTER: Key = Key::duration(
    "stale_after",
    "how long a cluster may be unreadable before its tasks are unhealthy, or 0 for ever",
    Duration::ZERO,
    Duration::ZERO,
    seconds(24 * 3600),
);
const CALLS_PER_SECOND: Key =
    Key::whole("calls_per_second", "the rate of calls for each of AWS's rate limits", 10, 1, 1000);
const MAP: Key = Key::texts_or(
    "map",
    "the modes that find the service of a task, in the order in which they are tried",
    &["registry", "label", "service"],
);
const NAMESPACE: Key =
    Key::text_or("namespace", "the namespace of the services that are created", "{cluster}.local");
const VPC: Key = Key::text_or("vpc", "the VPC of the namespaces that are created", "vpc-ecs");
const TTL: Key = Key::whole("ttl", "the TTL of their records, in seconds", 10, 0, MAX_TTL);
const REGISTRIES: Key = Key::texts_by_name(
    "registries",
    "`[\"NAMESPACE/SERVICE\"]` for each ARN or id in `serviceRegistries`",
);
const READ_CLOUD_MAP: Key =
    Key::truth("read_cloud_map", "whether unknown ARNs are looked up in AWS's Cloud Map", false);
const SERVICE_CONNECT: Key =
    Key::truth("service_connect", "whether the names of Service Connect become services", false);
const PRUNE_SERVICES: Key = Key::truth(
    "prune_services",
    "whether a service that the source has created is deleted with its ECS service",
    false,
);
const NAMED_PORTS: Key =
    Key::truth("named_ports", "whether each named port becomes an attribute `PORT_name`", false);
const REGISTER_AT: Key =
    Key::text_or("register_at", "when a task is listed: `running` or `activating`", "running");
const UNKNOWN: Key = Key::text_or(
    "unknown",
    "the health of a task before the first result of its checks: `unhealthy` or `healthy`",
    "unhealthy",
);
const TARGET_HEALTH: Key =
    Key::truth("target_health", "whether the health checks of load balancers count too", false);
const VIA_LOAD_BALANCER: Key = Key::texts_or(
    "via_load_balancer",
    "`alias:HOST` or `SERVICE=alias:HOST`: the load balancer that is listed instead of the tasks",
    &[],
);
const HOSTS: Key = Key::texts_by_name(
    "hosts",
    "the addresses of container instances, by their id or by the value of `host_attribute`",
);
const HOST_ATTRIBUTE: Key = Key::text_or(
    "host_attribute",
    "the attribute of a container instance that has its address",
    "sd.ip",
);
const QUEUE_URL: Key =
    Key::text_or("queue_url", "the SQS queue that receives the events", "").with_reach(Reach::Url);
const EVENTS_SECRET_FILE: Key = Key::text_or(
    "events_secret_file",
    "the file with the secret for events by HTTP, which are refused without it",
    "",
)
.with_reach(Reach::File);
const ENDPOINT: Key = Key::text_or("endpoint", "the URL of the ECS API", "").with_reach(Reach::Url);
const EC2_ENDPOINT: Key =
    Key::text_or("ec2_endpoint", "the URL of the EC2 API", "").with_reach(Reach::Url);
const PROFILE: Key = Key::text_or("profile", "the profile in the shared files of AWS", "");
const ACCESS_KEY_ID: Key = Key::text_or("access_key_id", "the id of an access key", "");
const SECRET_ACCESS_KEY_FILE: Key =
    Key::text_or("secret_access_key_file", "the file with the secret of that key", "")
        .with_reach(Reach::File);
const SESSION_TOKEN_FILE: Key =
    Key::text_or("session_token_file", "the file with its session token, if it has one", "")
        .with_reach(Reach::File);
const ANONYMOUS: Key = Key::truth("anonymous", "whether requests are sent unsigned", false);
const ASSUME_ROLE_ARN: Key = Key::text_or("assume_role_arn", "a role that is assumed", "");
const EXTERNAL_ID: Key = Key::text_or("external_id", "the external id that this role requires", "");

/// All keys, in the order of the manual.
pub const KEYS: &[Key] = &[
    REGION,
    CLUSTERS,
    INTERVAL,
    PUSH_INTERVAL,
    SERVICES_INTERVAL,
    STALE_AFTER,
    CALLS_PER_SECOND,
    MAP,
    NAMESPACE,
    VPC,
    TTL,
    REGISTRIES,
    READ_CLOUD_MAP,
    SERVICE_CONNECT,
    PRUNE_SERVICES,
    NAMED_PORTS,
    REGISTER_AT,
    UNKNOWN,
    TARGET_HEALTH,
    VIA_LOAD_BALANCER,
    HOSTS,
    HOST_ATTRIBUTE,
    QUEUE_URL,
    EVENTS_SECRET_FILE,
    ENDPOINT,
    EC2_ENDPOINT,
    PROFILE,
    ACCESS_KEY_ID,
    SECRET_ACCESS_KEY_FILE,
    SESSION_TOKEN_FILE,
    ANONYMOUS,
    ASSUME_ROLE_ARN,
    EXTERNAL_ID,
    sources::tokens::TOKEN,
];

/// The largest TTL that Cloud Map accepts.
pub const MAX_TTL: i64 = i32::MAX as i64;
const MAX_VPC: usize = 64;
const MAX_LABEL: usize = 63;
const MAX_DOMAIN: usize = 253;

/// The values of a block.
#[derive(Debug, Clone)]
pub struct Config {
    /// Empty for all.
    pub clusters: Vec<Text>,
    pub intervals: Intervals,
    pub rules: Rules,
    pub access: Access,
    pub queue: Option<Url>,
    pub events_secret_file: Option<PathBuf>,
}

/// How often ECS is read.
#[derive(Debug, Clone, Copy)]
pub struct Intervals {
    pub tasks: Duration,
    pub tasks_with_push: Duration,
    pub services: Duration,
}

/// How tasks become instances.
#[derive(Debug, Clone)]
pub struct Rules {
    pub modes: Vec<Mode>,
    /// A domain name, in which `{cluster}` and `{region}` are replaced.
    pub namespace: Text,
    pub vpc: Text,
    /// No key of this block: the program provides it.
    pub consul_name: Text,
    pub ttl: u32,
    /// The namespace and the service, by the id in the registry's ARN.
    pub registries: BTreeMap<Text, (Text, Text)>,
    pub reads_cloud_map: bool,
    pub has_service_connect: bool,
    pub prunes_services: bool,
    pub has_named_ports: bool,
    pub lists_activating: bool,
    pub is_unknown_healthy: bool,
    pub has_target_health: bool,
    /// By the name of the ECS service; the empty name is for all services with a load balancer.
    pub aliases: BTreeMap<Text, Alias>,
    pub hosts: BTreeMap<Text, Addresses>,
    pub host_attribute: Text,
    pub stale_after: Option<Duration>,
}

/// A way to find the service of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The `serviceRegistries` of its ECS service.
    Registry,
    /// Its tags and the labels of its containers.
    Label,
    /// The name of its ECS service.
    Service,
    /// The family of its definition, if it has no ECS service.
    Family,
}

/// A load balancer that is listed instead of tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alias {
    pub host: Text,
    /// The port of its listener.
    pub port: Option<u16>,
}

/// How AWS is called. It has no secrets, only the names of their files.
#[derive(Debug, Clone)]
pub struct Access {
    pub region: Option<String>,
    pub endpoint: Option<Url>,
    pub ec2_endpoint: Option<Url>,
    pub login: Login,
    pub role: Option<String>,
    pub external_id: Option<String>,
    pub calls_per_second: u32,
}

/// Where credentials come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// The SDK's default chain.
    Default,
    /// A profile of the shared files.
    Profile(String),
    /// An access key.
    Key { id: String, secret_file: PathBuf, token_file: Option<PathBuf> },
    /// A key in an entry of `retry_join`.
    Given { id: String, secret: model::acl::Secret, token: Option<model::acl::Secret> },
    /// Nowhere: requests are not signed.
    Anonymous,
}

impl Config {
    /// The values that can be used, and what is wrong with the others.
    pub fn read(settings: &Settings) -> (Config, Vec<String>) {
        let mut block = Block { settings, wrong: Vec::new() };
        let config = Config {
            clusters: block.each(&CLUSTERS, cluster),
            intervals: Intervals {
                tasks: settings.duration(&INTERVAL),
                tasks_with_push: settings.duration(&PUSH_INTERVAL),
                services: settings.duration(&SERVICES_INTERVAL),
            },
            rules: block.rules(),
            access: block.access(),
            queue: block.url(&QUEUE_URL),
            events_secret_file: block.given(&EVENTS_SECRET_FILE).map(PathBuf::from),
        };
        (config, block.wrong)
    }
}

/// A block while it is read.
struct Block<'s> {
    settings: &'s Settings,
    wrong: Vec<String>,
}

impl Block<'_> {
    fn rules(&mut self) -> Rules {
        let settings = self.settings;
        let namespace = settings.text(&NAMESPACE);
        if !is_domain(&namespace.replace("{cluster}", "a").replace("{region}", "a")) {
            let what = "is no domain name; it may contain {cluster} and {region}";
            self.wrong.push(format!("namespace: {namespace:?} {what}"));
        }
        if settings.texts(&MAP).is_empty() && !settings.truth(&SERVICE_CONNECT) {
            self.wrong.push("map must not be empty unless service_connect is true".to_owned());
        }
        if !(1..=MAX_VPC).contains(&settings.text(&VPC).len()) {
            self.wrong.push(format!("vpc must have 1 to {MAX_VPC} characters"));
        }
        let registries = self.each_named(&REGISTRIES, registry).into_iter();
        Rules {
            modes: self.each(&MAP, mode),
            namespace: namespace.into(),
            consul_name: Text::EMPTY,
            vpc: settings.text(&VPC).into(),
            ttl: settings.whole(&TTL).try_into().expect("the key has limits"),
            registries: registries.map(|(arn, to)| (last_segment(&arn).into(), to)).collect(),
            reads_cloud_map: settings.truth(&READ_CLOUD_MAP),
            has_service_connect: settings.truth(&SERVICE_CONNECT),
            prunes_services: settings.truth(&PRUNE_SERVICES),
            has_named_ports: settings.truth(&NAMED_PORTS),
            lists_activating: self.is_second(&REGISTER_AT, ["running", "activating"]),
            is_unknown_healthy: self.is_second(&UNKNOWN, ["unhealthy", "healthy"]),
            has_target_health: settings.truth(&TARGET_HEALTH),
            aliases: self.each(&VIA_LOAD_BALANCER, alias).into_iter().collect(),
            hosts: self.each_named(&HOSTS, addresses),
            host_attribute: settings.text(&HOST_ATTRIBUTE).into(),
            stale_after: Some(settings.duration(&STALE_AFTER)).filter(|after| !after.is_zero()),
        }
    }

    fn access(&mut self) -> Access {
        let region = self.given(&REGION);
        let fits = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '-');
        if let Some(region) = region.as_ref().filter(|region| !region.chars().all(fits)) {
            self.wrong
                .push(format!("region: {region:?} is no region; write it like \"eu-west-1\""));
        }
        self.requires(&EXTERNAL_ID, &ASSUME_ROLE_ARN);
        let rate = self.settings.whole(&CALLS_PER_SECOND);
        Access {
            region,
            endpoint: self.url(&ENDPOINT),
            ec2_endpoint: self.url(&EC2_ENDPOINT),
            login: self.login(),
            role: self.given(&ASSUME_ROLE_ARN),
            external_id: self.given(&EXTERNAL_ID),
            calls_per_second: rate.try_into().expect("the key has limits"),
        }
    }

    fn login(&mut self) -> Login {
        self.requires(&ACCESS_KEY_ID, &SECRET_ACCESS_KEY_FILE);
        self.requires(&SECRET_ACCESS_KEY_FILE, &ACCESS_KEY_ID);
        self.requires(&SESSION_TOKEN_FILE, &ACCESS_KEY_ID);
        let key = self.given(&ACCESS_KEY_ID).map(|id| Login::Key {
            id,
            secret_file: self.settings.text(&SECRET_ACCESS_KEY_FILE).into(),
            token_file: self.given(&SESSION_TOKEN_FILE).map(PathBuf::from),
        });
        let anonymous = self.settings.truth(&ANONYMOUS).then_some(Login::Anonymous);
        if anonymous.is_some() && self.given(&ASSUME_ROLE_ARN).is_some() {
            self.wrong.push("anonymous and assume_role_arn exclude each other".to_owned());
        }
        let mut given =
            [key, self.given(&PROFILE).map(Login::Profile), anonymous].into_iter().flatten();
        let first = given.next();
        if given.next().is_some() {
            self.wrong.push("access_key_id, profile and anonymous exclude each other".to_owned());
        }
        first.unwrap_or(Login::Default)
    }

    fn given(&self, key: &Key) -> Option<String> {
        Some(self.settings.text(key).to_owned()).filter(|text| !text.is_empty())
    }

    fn requires(&mut self, key: &Key, other: &Key) {
        if self.given(key).is_some() && self.given(other).is_none() {
            self.wrong.push(format!("{} requires {}", key.name, other.name));
        }
    }

    fn url(&mut self, key: &Key) -> Option<Url> {
        let parsed = sources::upstream::server(&self.given(key)?);
        // The hint of other sources names keys that this one does not have.
        let why = |error| match error {
            sources::upstream::UrlError::HasPassword => "a URL must not have a password".to_owned(),
            other => other.to_string(),
        };
        parsed.map_err(|error| self.wrong.push(format!("{}: {}", key.name, why(error)))).ok()
    }

    /// Whether a key has the second of its two possible values.
    fn is_second(&mut self, key: &Key, [first, second]: [&str; 2]) -> bool {
        let value = self.settings.text(key);
        if value != first && value != second {
            self.wrong.push(format!("{} must be {first:?} or {second:?}", key.name));
        }
        value == second
    }

    fn each<T>(&mut self, key: &Key, parse: fn(&str) -> Result<T, &'static str>) -> Vec<T> {
        let parsed = self.settings.texts(key).iter().filter_map(|text| {
            parse(text).map_err(|why| self.wrong.push(format!("{}: {text:?} {why}", key.name))).ok()
        });
        parsed.collect()
    }

    fn each_named<T>(
        &mut self,
        key: &Key,
        parse: fn(&[String]) -> Result<T, &'static str>,
    ) -> BTreeMap<Text, T> {
        let parsed = self.settings.texts_by_name(key).iter().filter_map(|(name, texts)| {
            let diagnose = |why| self.wrong.push(format!("{}: {name:?} {why}", key.name));
            Some((Text::new(name), parse(texts).map_err(diagnose).ok()?))
        });
        parsed.collect()
    }
}

fn cluster(text: &str) -> Result<Text, &'static str> {
    let name = last_segment(text);
    let is_name = !name.is_empty() && name.chars().all(is_label_letter);
    is_name.then(|| text.into()).ok_or("is no name or ARN of a cluster")
}

fn mode(text: &str) -> Result<Mode, &'static str> {
    match text {
        "registry" => Ok(Mode::Registry),
        "label" => Ok(Mode::Label),
        "service" => Ok(Mode::Service),
        "family" => Ok(Mode::Family),
        _ => Err("is no mode; there are registry, label, service and family"),
    }
}

fn registry(texts: &[String]) -> Result<(Text, Text), &'static str> {
    const WRONG: &str = "must have one value like \"NAMESPACE/SERVICE\"";
    let [text] = texts else { return Err(WRONG) };
    let names = text.split_once('/').filter(|(one, other)| is_domain(one) && is_domain(other));
    names.map(|(namespace, service)| (namespace.into(), service.into())).ok_or(WRONG)
}

fn addresses(texts: &[String]) -> Result<Addresses, &'static str> {
    let parsed: Result<Addresses, _> = texts.iter().map(|text| text.parse::<IpAddr>()).collect();
    parsed.ok().filter(|found| !found.is_empty()).ok_or("must have IP addresses")
}

fn alias(text: &str) -> Result<(Text, Alias), &'static str> {
    const WRONG: &str = "must be like \"alias:HOST\" or \"SERVICE=alias:HOST:PORT\"";
    let (service, rest) = text.split_once('=').unwrap_or(("", text));
    let rest = rest.strip_prefix("alias:").ok_or(WRONG)?;
    let (host, port) = match rest.split_once(':') {
        Some((host, port)) => (host, Some(port.parse().ok().filter(|at| *at > 0).ok_or(WRONG)?)),
        None => (rest, None),
    };
    let is_host = is_domain(host.strip_suffix('.').unwrap_or(host));
    is_host.then(|| (service.into(), Alias { host: host.into(), port })).ok_or(WRONG)
}

fn is_label_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_')
}

/// Whether a text consists of labels that DNS can carry, without a dot at its end.
pub fn is_domain(text: &str) -> bool {
    let is_label =
        |label: &str| (1..=MAX_LABEL).contains(&label.len()) && label.chars().all(is_label_letter);
    text.len() <= MAX_DOMAIN && text.split('.').all(is_label)
}

/// A name of ECS as one DNS label.
pub fn label(name: &str) -> Text {
    let letter = |letter: char| match is_label_letter(letter) {
        true => letter.to_ascii_lowercase(),
        false => '-',
    };
    name.chars().map(letter).take(MAX_LABEL).collect()
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// The values of a block, and what is wrong with it.
    pub fn read(block: &str) -> (Config, Vec<String>) {
        Config::read(&Settings::read("source", gocompat::hcl::parse(block).unwrap(), KEYS).unwrap())
    }

    #[test]
    fn the_error_names_the_key_and_the_form_of_its_value() {
        for (block, expected) in [
            (r#"region = "EU West""#, r#"region: "EU West" is no region"#),
            (r#"clusters = ["a b"]"#, r#"clusters: "a b" is no name or ARN"#),
            (r#"map = ["tag"]"#, r#"map: "tag" is no mode"#),
            (r#"vpc = """#, "vpc must have 1 to 64"),
            ("map = []", "map must not be empty"),
            (r#"namespace = "{name}.local""#, r#"namespace: "{name}.local" is no domain name"#),
            (r#"registries { "srv-1" = ["web"] }"#, r#"registries: "srv-1" must have one value"#),
            (r#"hosts { rack1 = ["db"] }"#, r#"hosts: "rack1" must have IP addresses"#),
            (r#"register_at = "pending""#, r#"register_at must be "running" or "activating""#),
            (r#"unknown = "yes""#, r#"unknown must be "unhealthy" or "healthy""#),
            (r#"via_load_balancer = ["lb"]"#, r#"via_load_balancer: "lb" must be like"#),
            (r#"via_load_balancer = ["alias:lb:0"]"#, r#"via_load_balancer: "alias:lb:0" must"#),
            (r#"queue_url = "events""#, r#"queue_url: "events" is no URL"#),
            (r#"access_key_id = "a""#, "access_key_id requires secret_access_key_file"),
            (r#"session_token_file = "a""#, "session_token_file requires access_key_id"),
            (r#"external_id = "a""#, "external_id requires assume_role_arn"),
            (r#"profile = "a" anonymous = true"#, "access_key_id, profile and anonymous exclude"),
            (r#"assume_role_arn = "a" anonymous = true"#, "anonymous and assume_role_arn exclude"),
        ] {
            let (_, wrong) = read(block);
            assert!(wrong.len() == 1 && wrong[0].starts_with(expected), "{block}: {wrong:?}");
        }
        assert_eq!(read("").1, [""; 0]);
    }

    #[test]
    fn a_name_becomes_one_label() {
        assert_eq!(label("My_App.v2"), "my_app-v2");
        assert_eq!(label(&"a".repeat(255)).len(), 63);
    }
}
