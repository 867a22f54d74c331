//! The templates of Marathon-LB, by the same names and with the same placeholders, and their built-in texts.
//!
//! The names, the placeholders and many of the short texts are those of Marathon-LB, which Mesosphere published under
//! the Apache License 2.0. `packaging/debian/copyright` has the credit.
//!
//! The texts differ from Marathon-LB's where it made mistakes or HAProxy has changed: the `Host` header decides on port
//! 443 too, the port in it is ignored, and `reqirep` and `rspadd` have successors.

use super::value::Placeholder;
use Placeholder::*;

/// A template.
#[derive(Debug, Clone, Copy)]
pub struct Template {
    /// The name without `HAPROXY_`.
    pub name: &'static str,
    /// Who can replace it.
    pub scope: Scope,
    /// What it may contain; without any, braces have no meaning.
    pub placeholders: &'static [Placeholder],
    /// The built-in text.
    pub text: &'static str,
}

/// Who can replace a template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The environment and files.
    Global,
    /// Also the label `HAPROXY_{n}_NAME` of an app.
    App,
}

const fn global(
    name: &'static str,
    placeholders: &'static [Placeholder],
    text: &'static str,
) -> Template {
    Template { name, scope: Scope::Global, placeholders, text }
}

const fn app(
    name: &'static str,
    placeholders: &'static [Placeholder],
    text: &'static str,
) -> Template {
    Template { name, scope: Scope::App, placeholders, text }
}

const CHECK: &[Placeholder] = &[
    HealthCheckPortIndex,
    HealthCheckPort,
    HealthCheckProtocol,
    HealthCheckPath,
    HealthCheckTimeoutSeconds,
    HealthCheckIntervalSeconds,
    HealthCheckGracePeriodSeconds,
    HealthCheckMaxConsecutiveFailures,
    HealthCheckFalls,
    HealthCheckPortOptions,
];

const HOST: &[Placeholder] = &[CleanedUpHostname, Hostname, AppId, Backend];
const MAP: &[Placeholder] = &[HaproxyDir, CleanedUpHostname, Hostname, AppId, Backend];
const HOST_AUTH: &[Placeholder] = &[CleanedUpHostname, Hostname, AppId, Backend, Realm];
const HOST_PATH: &[Placeholder] = &[CleanedUpHostname, Hostname, AppId, Backend, Path];
const HOST_AUTH_PATH: &[Placeholder] = &[CleanedUpHostname, Hostname, AppId, Backend, Realm, Path];

/// All templates.
pub const TEMPLATES: &[Template] = &[
    global(
        "HEAD",
        &[],
        "\
global
  log /dev/log local0
  log /dev/log local1 notice
  spread-checks 5
  max-spread-checks 15s
  tune.ssl.default-dh-param 2048
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20:DHE+AESGCM:ECDHE+AES:DHE+AES:!aNULL:!MD5:!DSS
  ssl-default-bind-options no-sslv3 no-tlsv10 no-tls-tickets
  ssl-default-server-ciphers ECDHE+AESGCM:ECDHE+CHACHA20:DHE+AESGCM:ECDHE+AES:DHE+AES:!aNULL:!MD5:!DSS
  ssl-default-server-options no-sslv3 no-tlsv10 no-tls-tickets

defaults all
  log global
  retries 3
  backlog 10000
  maxconn 10000
  timeout connect 3s
  timeout client 30s
  timeout server 30s
  timeout tunnel 1h
  timeout http-keep-alive 10s
  timeout http-request 15s
  timeout queue 30s
  timeout tarpit 60s
",
    ),
    global("GLOBAL_DEFAULT_OPTIONS", &[], "redispatch,http-server-close,dontlognull\n"),
    app(
        "USERLIST_HEAD",
        &[Backend, User, Passwd],
        "\nuserlist user_{backend}\n  user {user} password {passwd}\n",
    ),
    global("HTTP_FRONTEND_HEAD", &[], "\nfrontend marathon_http_in\n  bind *:80\n  mode http\n"),
    global(
        "HTTP_FRONTEND_APPID_HEAD",
        &[],
        "\nfrontend marathon_http_appid_in\n  bind *:9091\n  mode http\n",
    ),
    global(
        "HTTPS_FRONTEND_HEAD",
        &[SslCerts],
        "\nfrontend marathon_https_in\n  bind *:443 ssl {sslCerts}\n  mode http\n",
    ),
    global(
        "HTTPS_GROUPED_FRONTEND_HEAD",
        &[],
        "
frontend marathon_https_in
  bind *:443
  mode tcp
  tcp-request inspect-delay 5s
  tcp-request content accept if { req_ssl_hello_type 1 }
",
    ),
    global(
        "HTTPS_GROUPED_VHOST_FRONTEND_HEAD",
        &[Name, SslCerts, BindOpts],
        "\nfrontend {name}\n  bind abns@{name} accept-proxy ssl {sslCerts}{bindOpts}\n  mode http\n",
    ),
    global(
        "HTTPS_GROUPED_VHOST_BACKEND_HEAD",
        &[Name],
        "\nbackend {name}\n  mode tcp\n  server loopback-for-tls abns@{name} send-proxy-v2\n",
    ),
    global(
        "HTTPS_GROUPED_VHOST_FRONTEND_ACL",
        &[Backend, Host],
        "  use_backend {backend} if {{ req_ssl_sni -i {host} }}\n",
    ),
    app(
        "FRONTEND_HEAD",
        &[BindAddr, ServicePort, SslCert, SslCertOptions, BindOptions, Mode, Backend],
        "\nfrontend {backend}\n  bind {bindAddr}:{servicePort}{sslCert}{bindOptions}\n  mode {mode}\n",
    ),
    app("FRONTEND_BACKEND_GLUE", &[Backend], "  use_backend {backend}\n"),
    app(
        "BACKEND_HEAD",
        &[Backend, Balance, Mode],
        "\nbackend {backend}\n  balance {balance}\n  mode {mode}\n",
    ),
    app(
        "BACKEND_REDIRECT_HTTP_TO_HTTPS",
        &[BindAddr, CleanedUpHostname],
        "  redirect scheme https code 301 if !{{ ssl_fc }} host_{cleanedUpHostname}\n",
    ),
    app(
        "BACKEND_REDIRECT_HTTP_TO_HTTPS_WITH_PATH",
        &[BindAddr, CleanedUpHostname, Backend],
        "  redirect scheme https code 301 if !{{ ssl_fc }} host_{cleanedUpHostname} path_{backend}\n",
    ),
    app(
        "BACKEND_HSTS_OPTIONS",
        &[],
        "  http-response set-header Strict-Transport-Security max-age=15768000\n",
    ),
    app(
        "BACKEND_HTTP_OPTIONS",
        &[],
        "  option forwardfor
  http-request set-header X-Forwarded-Port %[dst_port]
  http-request add-header X-Forwarded-Proto https if { ssl_fc }
",
    ),
    app(
        "HTTP_BACKEND_PROXYPASS_GLUE",
        &[Hostname, ProxyPath],
        "  http-request set-header Host {hostname}
  http-request replace-path (?i)^{proxypath}/?(.*) /\\1
",
    ),
    app(
        "HTTP_BACKEND_REVPROXY_GLUE",
        &[Hostname, RootPath],
        "  http-response replace-header Location ^(https?://{hostname}(:[0-9]+)?)?(/.*) {rootpath}\n",
    ),
    app(
        "HTTP_BACKEND_REDIR",
        &[Hostname, RedirPath],
        "  acl is_root path -i /
  acl is_domain req.hdr(host),field(1,:) -i {hostname}
  redirect code 301 location {redirpath} if is_domain is_root
",
    ),
    app(
        "HTTP_BACKEND_NETWORK_ALLOWED_ACL",
        &[NetworkAllowed],
        "  acl network_allowed src {network_allowed}\n",
    ),
    global(
        "HTTP_BACKEND_ACL_ALLOW_DENY",
        &[],
        "  http-request allow if network_allowed\n  http-request deny\n",
    ),
    app(
        "TCP_BACKEND_NETWORK_ALLOWED_ACL",
        &[NetworkAllowed],
        "  acl network_allowed src {network_allowed}\n",
    ),
    global(
        "TCP_BACKEND_ACL_ALLOW_DENY",
        &[],
        "  tcp-request content accept if network_allowed\n  tcp-request content reject\n",
    ),
    app(
        "BACKEND_STICKY_OPTIONS",
        &[],
        "  cookie mesosphere_server_id insert indirect nocache\n",
    ),
    app(
        "BACKEND_HTTP_HEALTHCHECK_OPTIONS",
        CHECK,
        "  option httpchk GET {healthCheckPath}\n  timeout check {healthCheckTimeoutSeconds}s\n",
    ),
    app("BACKEND_TCP_HEALTHCHECK_OPTIONS", CHECK, ""),
    app(
        "BACKEND_SERVER_HTTP_HEALTHCHECK_OPTIONS",
        CHECK,
        "check inter {healthCheckIntervalSeconds}s fall {healthCheckFalls}{healthCheckPortOptions}\n",
    ),
    app(
        "BACKEND_SERVER_TCP_HEALTHCHECK_OPTIONS",
        CHECK,
        "check inter {healthCheckIntervalSeconds}s fall {healthCheckFalls}{healthCheckPortOptions}\n",
    ),
    app(
        "BACKEND_SERVER_OPTIONS",
        &[
            Host,
            HostIpv4,
            Port,
            ServerName,
            ServerId,
            CookieOptions,
            HealthCheckOptions,
            OtherOptions,
        ],
        "  server {serverName} {host_ipv4}:{port}{cookieOptions}{healthCheckOptions}{otherOptions}\n",
    ),
    app(
        "HTTP_FRONTEND_ACL",
        HOST,
        "  acl host_{cleanedUpHostname} req.hdr(host),field(1,:) -i {hostname}
  use_backend {backend} if host_{cleanedUpHostname}
",
    ),
    app(
        "HTTP_FRONTEND_ACL_ONLY",
        HOST,
        "  acl host_{cleanedUpHostname} req.hdr(host),field(1,:) -i {hostname}\n",
    ),
    app(
        "HTTP_FRONTEND_ROUTING_ONLY",
        HOST,
        "  use_backend {backend} if host_{cleanedUpHostname}\n",
    ),
    app(
        "HTTP_FRONTEND_ACL_WITH_AUTH",
        HOST_AUTH,
        "  acl host_{cleanedUpHostname} req.hdr(host),field(1,:) -i {hostname}
  acl auth_{cleanedUpHostname} http_auth(user_{backend})
  http-request auth realm \"{realm}\" if host_{cleanedUpHostname} !auth_{cleanedUpHostname}
  use_backend {backend} if host_{cleanedUpHostname}
",
    ),
    app(
        "HTTP_FRONTEND_ROUTING_ONLY_WITH_AUTH",
        HOST_AUTH,
        "  acl auth_{cleanedUpHostname} http_auth(user_{backend})
  http-request auth realm \"{realm}\" if host_{cleanedUpHostname} !auth_{cleanedUpHostname}
  use_backend {backend} if host_{cleanedUpHostname}
",
    ),
    app(
        "HTTP_FRONTEND_ACL_WITH_PATH",
        HOST_PATH,
        "  acl host_{cleanedUpHostname} req.hdr(host),field(1,:) -i {hostname}
  acl path_{backend} path_beg {path}
  use_backend {backend} if host_{cleanedUpHostname} path_{backend}
",
    ),
    app("HTTP_FRONTEND_ACL_ONLY_WITH_PATH", HOST_PATH, "  acl path_{backend} path_beg {path}\n"),
    app(
        "HTTP_FRONTEND_ROUTING_ONLY_WITH_PATH",
        HOST_PATH,
        "  use_backend {backend} if host_{cleanedUpHostname} path_{backend}\n",
    ),
    app(
        "HTTP_FRONTEND_ACL_WITH_AUTH_AND_PATH",
        HOST_AUTH_PATH,
        "  acl host_{cleanedUpHostname} req.hdr(host),field(1,:) -i {hostname}
  acl auth_{cleanedUpHostname} http_auth(user_{backend})
  acl path_{backend} path_beg {path}
  http-request auth realm \"{realm}\" if host_{cleanedUpHostname} path_{backend} !auth_{cleanedUpHostname}
  use_backend {backend} if host_{cleanedUpHostname} path_{backend}
",
    ),
    app(
        "HTTP_FRONTEND_ACL_ONLY_WITH_PATH_AND_AUTH",
        HOST_AUTH_PATH,
        "  acl path_{backend} path_beg {path}
  acl auth_{cleanedUpHostname} http_auth(user_{backend})
",
    ),
    app(
        "HTTP_FRONTEND_ROUTING_ONLY_WITH_PATH_AND_AUTH",
        HOST_AUTH_PATH,
        "  http-request auth realm \"{realm}\" if host_{cleanedUpHostname} path_{backend} !auth_{cleanedUpHostname}
  use_backend {backend} if host_{cleanedUpHostname} path_{backend}
",
    ),
    app(
        "HTTP_FRONTEND_APPID_ACL",
        &[CleanedUpAppId, Hostname, AppId, Backend],
        "  acl app_{cleanedUpAppId} hdr(x-marathon-app-id) -i {appId}
  use_backend {backend} if app_{cleanedUpAppId}
",
    ),
    app(
        "HTTPS_FRONTEND_ACL",
        HOST,
        "  use_backend {backend} if {{ req.hdr(host),field(1,:) -i {hostname} }}\n",
    ),
    app(
        "HTTPS_FRONTEND_ACL_WITH_AUTH",
        HOST_AUTH,
        "  acl auth_{cleanedUpHostname} http_auth(user_{backend})
  http-request auth realm \"{realm}\" if {{ req.hdr(host),field(1,:) -i {hostname} }} !auth_{cleanedUpHostname}
  use_backend {backend} if {{ req.hdr(host),field(1,:) -i {hostname} }}
",
    ),
    app(
        "HTTPS_FRONTEND_ACL_WITH_PATH",
        HOST_PATH,
        "  use_backend {backend} if {{ req.hdr(host),field(1,:) -i {hostname} }} path_{backend}\n",
    ),
    app(
        "HTTPS_FRONTEND_ACL_WITH_AUTH_AND_PATH",
        HOST_AUTH_PATH,
        "  acl auth_{cleanedUpHostname} http_auth(user_{backend})
  http-request auth realm \"{realm}\" if {{ req.hdr(host),field(1,:) -i {hostname} }} path_{backend} !auth_{cleanedUpHostname}
  use_backend {backend} if {{ req.hdr(host),field(1,:) -i {hostname} }} path_{backend}
",
    ),
    app("HTTPS_FRONTEND_ACL_ONLY_WITH_PATH", HOST_PATH, "  acl path_{backend} path_beg {path}\n"),
    app(
        "MAP_HTTP_FRONTEND_ACL",
        MAP,
        "  use_backend %[req.hdr(host),lower,regsub(:.*$,,),map({haproxy_dir}/domain2backend.map)]\n",
    ),
    app(
        "MAP_HTTP_FRONTEND_ACL_ONLY",
        MAP,
        "  use_backend %[req.hdr(host),lower,regsub(:.*$,,),map({haproxy_dir}/domain2backend.map)]\n",
    ),
    app(
        "MAP_HTTPS_FRONTEND_ACL",
        MAP,
        "  use_backend %[req.hdr(host),lower,regsub(:.*$,,),map({haproxy_dir}/domain2backend.map)]\n",
    ),
    app(
        "MAP_HTTP_FRONTEND_APPID_ACL",
        MAP,
        "  use_backend %[req.hdr(x-marathon-app-id),lower,map({haproxy_dir}/app2backend.map)]\n",
    ),
    app("HTTPS_FRONTEND_AUTH_ACL_ONLY", HOST_AUTH, ""),
    app("HTTPS_FRONTEND_AUTH_REQUEST_ONLY", HOST_AUTH, ""),
    app("HTTPS_FRONTEND_ROUTING_ONLY_WITH_PATH_AND_AUTH", HOST_AUTH_PATH, ""),
];
