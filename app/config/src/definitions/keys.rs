//! The keys of definitions, and how each is converted to the key of a request.

use gocompat::settings::Kind;

/// How the value of a key is converted.
pub(super) enum Rule {
    /// A value of this kind, under this name in the request.
    Is(Kind, &'static str),
    /// Any value, copied under this name without checking its members.
    Kept(&'static str),
    /// Members with any names, and values of this kind.
    Names(Kind, &'static str),
    /// Members with any names, whose values are objects with these keys.
    NamedObjects(&'static str, &'static Shape),
    /// An object with these keys.
    Object(&'static str, &'static Shape),
    /// A list of objects with these keys.
    List(&'static str, &'static Shape),
    /// Accepted without effect.
    Ignored,
}

/// The keys of an object, spelled as in the manual. With [`OTHERS`], keys that are not listed are copied unchanged.
pub(super) type Shape = [(&'static str, Rule)];

pub(super) const OTHERS: &str = "*";

use Rule::{Ignored, Is, Kept, List, NamedObjects, Names, Object};

const fn text(name: &'static str) -> Rule {
    Is(Kind::Text, name)
}

const fn whole(name: &'static str) -> Rule {
    Is(Kind::Whole, name)
}

const fn truth(name: &'static str) -> Rule {
    Is(Kind::Truth, name)
}

const fn duration(name: &'static str) -> Rule {
    Is(Kind::Duration, name)
}

pub(super) static SERVICE: [(&str, Rule); 20] = [
    ("id", text("id")),
    ("name", text("name")),
    ("tags", Is(Kind::Texts, "tags")),
    ("address", text("address")),
    ("tagged_addresses", NamedObjects("taggedaddresses", &ADDRESS)),
    ("meta", Names(Kind::Text, "meta")),
    ("port", whole("port")),
    ("ports", List("ports", &PORT)),
    ("socket_path", text("socketpath")),
    ("kind", text("kind")),
    ("enable_tag_override", truth("enabletagoverride")),
    ("token", text("token")),
    ("weights", Object("weights", &WEIGHTS)),
    ("locality", Object("locality", &LOCALITY)),
    ("check", List("check", &EMBEDDED)),
    ("checks", List("checks", &EMBEDDED)),
    ("proxy", Object("proxy", &PROXY)),
    ("connect", Object("connect", &CONNECT)),
    // Keys of Consul Enterprise; rutter has one namespace and one partition.
    ("namespace", Ignored),
    ("partition", Ignored),
];

static ADDRESS: [(&str, Rule); 2] = [("address", text("address")), ("port", whole("port"))];

static PORT: [(&str, Rule); 3] =
    [("name", text("name")), ("port", whole("port")), ("default", truth("default"))];

static WEIGHTS: [(&str, Rule); 2] = [("passing", whole("passing")), ("warning", whole("warning"))];

static LOCALITY: [(&str, Rule); 2] = [("region", text("region")), ("zone", text("zone"))];

static CONNECT: [(&str, Rule); 2] =
    [("native", truth("native")), ("sidecar_service", Object("sidecarservice", &SERVICE))];

static PROXY: [(&str, Rule); 14] = [
    ("access_logs", Object("accesslogs", &ANY)),
    ("config", Kept("config")),
    ("destination_service_id", text("destinationserviceid")),
    ("destination_service_name", text("destinationservicename")),
    ("envoy_extensions", List("envoyextensions", &EXTENSION)),
    ("expose", Object("expose", &EXPOSE)),
    ("local_service_address", text("localserviceaddress")),
    ("local_service_port", whole("localserviceport")),
    ("local_service_socket_path", text("localservicesocketpath")),
    ("mesh_gateway", Object("meshgateway", &ANY)),
    ("mode", text("mode")),
    ("mutual_tls_mode", text("mutualtlsmode")),
    ("transparent_proxy", Object("transparentproxy", &TRANSPARENT)),
    ("upstreams", List("upstreams", &UPSTREAM)),
];

static ANY: [(&str, Rule); 1] = [(OTHERS, Ignored)];

static EXTENSION: [(&str, Rule); 2] = [("arguments", Kept("arguments")), (OTHERS, Ignored)];

static EXPOSE: [(&str, Rule); 3] =
    [("checks", truth("checks")), ("paths", List("paths", &EXPOSED)), (OTHERS, Ignored)];

static EXPOSED: [(&str, Rule); 3] = [
    ("listener_port", whole("listenerport")),
    ("local_path_port", whole("localpathport")),
    (OTHERS, Ignored),
];

static TRANSPARENT: [(&str, Rule); 2] =
    [("outbound_listener_port", whole("outboundlistenerport")), (OTHERS, Ignored)];

static UPSTREAM: [(&str, Rule); 5] = [
    ("destination_name", text("destinationname")),
    ("local_bind_port", whole("localbindport")),
    ("config", Kept("config")),
    ("mesh_gateway", Object("meshgateway", &ANY)),
    (OTHERS, Ignored),
];

/// The keys of a check. `$id` is the request's name for its id, and the others are the rules for `service_id` and
/// `token`.
macro_rules! check {
    ($id:literal, $instance:expr, $token:expr) => {
        [
            ("id", text($id)),
            ("check_id", text($id)),
            ("service_id", $instance),
            ("name", text("name")),
            ("notes", text("notes")),
            ("status", text("status")),
            ("token", $token),
            ("args", Is(Kind::Texts, "args")),
            ("script_args", Is(Kind::Texts, "args")),
            ("http", text("http")),
            ("header", Names(Kind::Texts, "header")),
            ("method", text("method")),
            ("body", text("body")),
            ("disable_redirects", truth("disableredirects")),
            ("output_max_size", whole("outputmaxsize")),
            ("tcp", text("tcp")),
            ("tcp_use_tls", truth("tcpusetls")),
            ("udp", text("udp")),
            ("interval", duration("interval")),
            ("docker_container_id", text("dockercontainerid")),
            ("shell", text("shell")),
            ("grpc", text("grpc")),
            ("grpc_use_tls", truth("grpcusetls")),
            ("tls_server_name", text("tlsservername")),
            ("tls_skip_verify", truth("tlsskipverify")),
            ("alias_node", text("aliasnode")),
            ("alias_service", text("aliasservice")),
            ("timeout", duration("timeout")),
            ("ttl", duration("ttl")),
            ("h2ping", text("h2ping")),
            ("h2ping_use_tls", truth("h2pingusetls")),
            ("os_service", text("osservice")),
            ("success_before_passing", whole("successbeforepassing")),
            ("failures_before_warning", whole("failuresbeforewarning")),
            ("failures_before_critical", whole("failuresbeforecritical")),
            ("deregister_critical_service_after", duration("deregistercriticalserviceafter")),
        ]
    };
}

/// A check outside of a service.
pub(super) static LONE_CHECK: [(&str, Rule); 36] = check!("id", text("serviceid"), text("token"));
/// A check within a service, to which it belongs.
static EMBEDDED: [(&str, Rule); 36] = check!("checkid", Ignored, Ignored);

/// Whether a service has such a key.
pub(crate) fn is_key_of_service(key: &str) -> bool {
    SERVICE.iter().any(|(name, _)| same(name, key))
}

/// Whether both are spellings of the same key, such as `enable_tag_override` and `EnableTagOverride`.
pub(crate) fn same(name: &str, key: &str) -> bool {
    letters(name) == letters(key)
}

fn letters(text: &str) -> String {
    text.chars().filter(|c| *c != '_').map(|c| c.to_ascii_lowercase()).collect()
}
