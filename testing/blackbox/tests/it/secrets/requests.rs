//! Plants secrets through the HTTP API: in checks, auth methods and the tokens of requests.

use super::peers::{CLOSED, Peer};
use super::{MANAGEMENT, Outputs};
use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::server::Server;
use serde_json::{Value, json};

/// Registers one service for each failing check, and returns their names.
pub fn register_checks(server: &Server, peers: &[Peer], silent: &str) -> Result<Vec<String>> {
    let mut checks = Vec::from_iter(peers.iter().map(|peer| http_check(&peer.address)));
    checks.extend(malformed_checks());

    let mut late = http_check(silent);
    late["Timeout"] = "100ms".into();
    checks.push(late);

    let mut services = Vec::new();
    for (number, mut check) in checks.into_iter().enumerate() {
        check["Interval"] = "5s".into();

        let name = format!("local-{number}");
        let service = json!({ "Name": name, "Meta": { "key": "PLANTED_meta" }, "Check": check });
        server.client().put_ok("/v1/agent/service/register", service.to_string())?;
        services.push(name);

        if check["HTTP"].is_string() || check["TCP"].is_string() {
            let name = format!("external-{number}");
            let row = json!({
                "Node": "hosted", "Address": "127.0.0.2", "Service": { "Service": name },
                "Check": { "Name": name, "ServiceID": name, "Definition": check },
            });
            server.client().put_ok("/v1/catalog/register", row.to_string())?;
            services.push(name);
        }
    }

    // These two kinds have no secret but the token with which they are registered.
    for (name, check) in
        [("ttl", json!({ "TTL": "1s" })), ("alias", json!({ "AliasService": "local-0" }))]
    {
        let path = format!("/v1/agent/service/register?token={MANAGEMENT}");
        server.client().put_ok(&path, json!({ "Name": name, "Check": check }).to_string())?;
        services.push(name.to_owned());
    }

    Ok(services)
}

fn http_check(address: &str) -> Value {
    json!({
        "HTTP": format!("http://PLANTED_check_user:PLANTED_check_password@{address}/up?key=PLANTED_check_query"),
        "Method": "POST",
        "Header": { "X-Api-Key": ["PLANTED_check_header"] },
        "Body": "PLANTED_check_body",
    })
}

fn malformed_checks() -> Vec<Value> {
    let url = format!("http://{CLOSED}/?key=PLANTED_beside_header");

    vec![
        json!({ "HTTP": format!("http://u:PLANTED_slash/PLANTED_rest@{CLOSED}") }),
        json!({ "HTTP": format!("ftp://u:PLANTED_scheme@{CLOSED}") }),
        json!({ "HTTP": format!("{CLOSED}/?key=PLANTED_no_scheme") }),
        json!({ "HTTP": url, "Header": { "X-Api-Key": ["PLANTED_two\nlines"] } }),
        json!({ "HTTP": url, "Header": { "X-Api-Key: PLANTED_header_name": [""] } }),
        json!({ "TCP": format!("postgres://u:PLANTED_tcp@{CLOSED}/db") }),
        json!({ "UDP": format!("PLANTED_udp@{CLOSED}") }),
        json!({ "GRPC": format!("u:PLANTED_grpc@{CLOSED}/service") }),
        json!({ "H2PING": format!("u:PLANTED_h2ping@{CLOSED}") }),
        json!({ "Args": ["sh", "-c", "echo failed; exit 2", "PLANTED_script"] }),
        json!({ "Args": ["sh", "-c", "sleep 60", "PLANTED_slow_script"], "Timeout": "100ms" }),
        json!({ "Args": ["mysqladmin -pPLANTED_script_line ping"] }),
        json!({ "Args": ["check", "PLANTED_docker_check"], "DockerContainerID": "c" }),
    ]
}

/// Writes auth methods whose issuers fail.
pub fn write_auth_methods(server: &Server, peers: &[Peer], outputs: &mut Outputs) -> Result<()> {
    let path = format!("/v1/acl/auth-method?token={MANAGEMENT}");

    for peer in peers {
        for key in ["JWKSURL", "OIDCDiscoveryURL"] {
            let url = format!("http://u:PLANTED_issuer@{}/?key=PLANTED_issuer_query", peer.address);
            let method = json!({ "Name": "m", "Type": "jwt", "Config": { key: url } });

            let refusal = server.client().put(&path, method.to_string())?.text();
            contains(&refusal, &[&format!("error checking {key}"), &peer.address])?;
            outputs.add_public("auth method", &refusal);
        }
    }

    Ok(())
}

/// Sends credentials that the agent refuses, in each place where a request can have them.
pub fn send_wrong_credentials(server: &Server, outputs: &mut Outputs) -> Result<()> {
    let login = json!({ "AuthMethod": "m", "BearerToken": "PLANTED_login" }).to_string();
    let mut client = server.client();

    let mut responses = vec![
        client.get("/v1/kv/stored?token=PLANTED_parameter")?,
        client.get("/v1/acl/info/PLANTED_legacy_path")?,
        client.send("POST", "/v1/acl/login", login.as_bytes())?,
    ];
    for header in [("X-Consul-Token", "PLANTED_header"), ("Authorization", "Bearer PLANTED_bearer")]
    {
        responses.push(client.send_with("GET", "/v1/kv/stored", &[header], b"")?);
    }

    for response in responses {
        ensure!(response.status >= 400, "{response:?}");
        outputs.add_public("refusal", &response.text());
    }

    Ok(())
}
