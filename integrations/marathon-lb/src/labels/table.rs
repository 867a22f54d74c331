//! The table of labels, from which the manual's is made.

use super::values::*;
use super::{PortLabels, shown};

/// A label.
pub struct Label {
    /// The name, with `{n}` for the index of the port, which begins at 0.
    pub name: &'static str,
    /// The form of the value.
    pub form: &'static str,
    /// The default, for the manual.
    pub default: &'static str,
    /// The effect, as a clause for the manual.
    pub about: &'static str,
    /// `None` for a label of the whole app.
    pub(super) set: Option<Setter>,
}

/// Applies a label's value to its port.
type Setter = fn(&mut PortLabels, &str) -> Result<(), String>;

impl Label {
    /// The part of the name after the index of the port.
    pub(super) fn key(&self) -> Option<&'static str> {
        self.name.strip_prefix("HAPROXY_{n}_")
    }

    /// Why the value of a label of an app was probably not meant so.
    pub(super) fn doubt(&self, value: &str) -> Option<String> {
        let is_wrong = self.form == "number" && value.trim().parse::<u32>().is_err();
        is_wrong.then(|| {
            format!("label {}: {} is no number, so no old task is drained", self.name, shown(value))
        })
    }
}

const fn of_app(
    name: &'static str,
    form: &'static str,
    default: &'static str,
    about: &'static str,
) -> Label {
    Label { name, form, default, about, set: None }
}

const fn of_port(
    name: &'static str,
    form: &'static str,
    default: &'static str,
    about: &'static str,
    set: Setter,
) -> Label {
    Label { name, form, default, about, set: Some(set) }
}

/// The value of a boolean. Any text is one, but some were probably not meant so.
fn truth(port: &mut PortLabels, value: &str) -> bool {
    port.doubts.extend(boolean_doubt(value));
    boolean(value)
}

/// Every label but those that replace templates.
#[rustfmt::skip]
pub const LABELS: &[Label] = &[
    of_app("HAPROXY_GROUP", "names, by comma", "none",
        "the groups of routers that publish the app, and open its ports to the network"),
    of_port("HAPROXY_{n}_GROUP", "names, by comma", "`HAPROXY_GROUP`",
        "the groups of routers that publish this port",
        |port, value| { port.groups = Some(list(value)); Ok(()) }),
    of_port("HAPROXY_{n}_ENABLED", "boolean", "true; false with `strict`",
        "whether the port is published",
        |port, value| { port.is_enabled = Some(truth(port, value)); Ok(()) }),
    of_port("HAPROXY_{n}_PORT", "port", "the app's service port",
        "the port that HAProxy opens",
        |port, value| { port.port = Some(number(value)?); Ok(()) }),
    of_port("HAPROXY_{n}_BIND_ADDR", "address", "`*`",
        "the address at which a router of the port's groups opens it",
        |port, value| { port.route.bind_address = address(value)?; Ok(()) }),
    of_port("HAPROXY_{n}_BIND_OPTIONS", "text", "none",
        "more words for HAProxy's `bind` line of the port",
        |port, value| { port.route.bind_options = text(value); Ok(()) }),
    of_port("HAPROXY_{n}_SSL_CERT", "path", "none",
        "the certificate with its private key, with which the port serves TLS",
        |port, value| { let (path, options) = certificate(value);
            port.route.certificate = text(path);
            // Labels are read in the order of their names.
            let others = port.route.bind_options.take().unwrap_or_default();
            port.route.bind_options = text(format!("{options} {others}").trim()); Ok(()) }),
    of_port("HAPROXY_{n}_MODE", "`http` or `tcp`",
        "`http` with a host, without a service port, or with an `HTTP` health check in Marathon; else `tcp`",
        "whether requests or connections are distributed",
        |port, value| { port.is_http = Some(mode(value)?); Ok(()) }),
    of_port("HAPROXY_{n}_BALANCE", "text", "`roundrobin`",
        "HAProxy's algorithm, such as `leastconn`",
        |port, value| { port.route.balance = balance(value)?; Ok(()) }),
    of_port("HAPROXY_{n}_VHOST", "host names, by comma", "none",
        "the hosts whose requests on the shared ports 80 and 443 go to the app",
        |port, value| { port.route.hosts = hosts(value); Ok(()) }),
    of_port("HAPROXY_{n}_PATH", "prefixes, by space", "none",
        "restricts the hosts to paths with one of these prefixes; `-i` before them ignores case",
        |port, value| { port.route.path = paths(value)?; Ok(()) }),
    of_port("HAPROXY_{n}_BACKEND_WEIGHT", "number", "0; 1 with a path",
        "the order of rules for the same host: the highest comes first",
        |port, value| { port.route.weight = weight(value)?; Ok(()) }),
    of_port("HAPROXY_{n}_REDIRECT_TO_HTTPS", "boolean", "false",
        "whether requests for the hosts on port 80 are redirected to HTTPS",
        |port, value| { port.route.redirects_to_https = truth(port, value); Ok(()) }),
    of_port("HAPROXY_{n}_USE_HSTS", "boolean", "false",
        "whether responses have the header `Strict-Transport-Security`",
        |port, value| { port.route.uses_hsts = truth(port, value); Ok(()) }),
    of_port("HAPROXY_{n}_STICKY", "boolean", "false",
        "whether a cookie keeps a client on its task",
        |port, value| { port.route.is_sticky = truth(port, value); Ok(()) }),
    of_port("HAPROXY_{n}_AUTH", "`realm:user:password`", "none",
        "requires this user and password, which must be encrypted, for example by `openssl passwd -5`",
        |port, value| { port.route.auth = auth(value)?; port.doubts.extend(password_doubt(value)); Ok(()) }),
    of_port("HAPROXY_{n}_HTTP_BACKEND_PROXYPASS_PATH", "path", "none",
        "the prefix that is removed from the path of requests",
        |port, value| { port.route.proxypass_path = text(value); Ok(()) }),
    of_port("HAPROXY_{n}_HTTP_BACKEND_REVPROXY_PATH", "path", "none",
        "replaces the header `Location` of responses that redirect to the app itself",
        |port, value| { port.route.revproxy_path = text(value); Ok(()) }),
    of_port("HAPROXY_{n}_HTTP_BACKEND_REDIR", "path", "none",
        "where requests for `/` are redirected",
        |port, value| { port.route.redirect_path = text(value); Ok(()) }),
    of_port("HAPROXY_{n}_BACKEND_NETWORK_ALLOWED_ACL", "networks, by space", "all",
        "the networks from which clients may connect, such as `10.0.0.0/8`",
        |port, value| { port.route.allowed_networks = networks(value)?; Ok(()) }),
    of_port("HAPROXY_{n}_BACKEND_HEALTHCHECK_PORT_INDEX", "index of a port", "`{n}`",
        "the port of the task that is checked instead of this one",
        |port, value| { port.check_index = Some(index(value)?); Ok(()) }),
    of_app("HAPROXY_DEPLOYMENT_GROUP", "name", "none",
        "publishes the apps with the same name here as one app of that name, while one replaces the other"),
    of_app("HAPROXY_DEPLOYMENT_STARTED_AT", "time", "the oldest",
        "when the deployment of this app began; the older app defines labels and ports"),
    of_app("HAPROXY_DEPLOYMENT_TARGET_INSTANCES", "number", "0",
        "how many tasks both apps should have in total"),
    of_app("HAPROXY_DEPLOYMENT_NEW_INSTANCES", "number", "none",
        "how many tasks the new app should have if both remain"),
    of_app("HAPROXY_DEPLOYMENT_COLOUR", "`blue` or `green`", "none", "only for tools that deploy"),
    of_app("HAPROXY_DEPLOYMENT_ALT_PORT", "port", "none", "only for tools that deploy"),
    of_app("HAPROXY_APP_ID", "name", "none", "only for tools that deploy"),
];
