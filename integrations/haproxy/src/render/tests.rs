//! Tests of the whole file.

use super::*;
use doubles::rows;
use marathon_lb::app::Condition;
use marathon_lb::route::{LabelRoute, Server, cleaned};
use model::AppCheck;
use std::net::SocketAddr;
use std::time::Duration;

fn render(routes: &[LabelRoute], options: &Options) -> Rendered {
    super::render(&Plan::of_labels(routes), options)
}

fn options() -> Options {
    Options {
        router: marathon_lb::Options {
            bind_http_https: true,
            ssl_certs: vec!["/etc/ssl/cert.pem".to_owned()],
            checks: true,
            http_bind: "*:80".to_owned(),
            https_bind: "*:443".to_owned(),
            appid_bind: "*:9091".to_owned(),
            admin_bind: "0.0.0.0:9090".to_owned(),
            http: Some(SocketAddr::from(([127, 0, 0, 1], 8500))),
            ..Default::default()
        },
        name: "edge".to_owned(),
        directory: "/etc/haproxy".into(),
        admin_allow: vec!["127.0.0.0/8".to_owned(), "::1".to_owned()],
        maxconn: 100,
        socket: "/run/rutter/edge.sock".into(),
        hard_stop_after: Duration::from_secs(600),
        ..Options::default()
    }
}

fn server(address: &str) -> Server {
    let address: SocketAddr = address.parse().unwrap();
    Server {
        weight: None,
        name: cleaned(&address.to_string()),
        address,
        check_port: None,
        host: address.ip().to_string().into(),
        instance: rows::key("n", &address.to_string()),
        condition: Condition::Ready,
    }
}

/// The app of the fixture `01-nginx2`.
fn nginx2() -> LabelRoute {
    LabelRoute {
        app: "/nginx2".into(),
        port: 10000,
        backend: "nginx2_10000".to_owned(),
        is_http: true,
        balance: "roundrobin".to_owned(),
        bind_address: "*".to_owned(),
        check: Some(AppCheck {
            protocol: "HTTP".into(),
            path: "/".into(),
            interval_s: 60,
            timeout_s: 20,
            max_failures: 3,
            ..AppCheck::default()
        }),
        servers: vec![server("192.168.59.2:31270")],
        ..LabelRoute::default()
    }
}

#[test]
fn an_app_without_labels_has_exactly_these_lines() {
    let rendered = render(&[nginx2()], &options());
    assert_eq!((rendered.refused, rendered.diagnostics), (vec![], vec![]));
    let text = rendered.configuration.text();
    let from = text.find("frontend nginx2_10000").unwrap();
    assert_eq!(
        &text[from..],
        "\
frontend nginx2_10000
  bind *:10000
  mode http
  use_backend nginx2_10000

backend nginx2_10000
  balance roundrobin
  mode http
  option forwardfor
  http-request set-header X-Forwarded-Port %[dst_port]
  http-request add-header X-Forwarded-Proto https if { ssl_fc }
  option httpchk GET /
  timeout check 20s
  http-check send ver HTTP/1.1 hdr Host %si:%sp
  server 192_168_59_2_31270 192.168.59.2:31270 check inter 60s fall 4
"
    );
}

mod arguments;
mod combinations;
mod fixtures;
mod program;
mod templates;
