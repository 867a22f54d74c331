//! Plants the private key of a site, and the HMAC key for a CA.

use super::peers::Peer;
use super::{MANAGEMENT, Outputs};
use anyhow::{Context, Result};
use blackbox::expect::contains;
use blackbox::server::Server;
use blackbox::tools::run;
use serde_json::json;

const SELF_SIGNED: &str = "openssl req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=site \
                           -addext subjectAltName=DNS:site.example";

/// Stores a certificate after some mistakes, and reads everything that could show its key.
pub fn store_key(server: &Server, peers: &[Peer], outputs: &mut Outputs) -> Result<()> {
    let mut http = server.client().token(MANAGEMENT);
    let pem = run(&Vec::from_iter(SELF_SIGNED.split_whitespace()))?;

    // The first lines of an RSA key are its public modulus.
    outputs.plant(pem.lines().nth(10).context("no key")?);
    outputs.plant("PRIVATE KEY-----");

    let (key, _) = pem.split_once("-----BEGIN CERT").context("no certificate")?;
    let route = json!({ "Route": "site.example", "Service": "site", "HTTPS": true });
    http.put_ok("/v1/rutter/routes", route.to_string())?;
    for body in [json!(pem), json!({ "PEM": key }), json!({ "PEM": [pem] }), json!({ "PEM": pem })]
    {
        let response = http.put("/v1/rutter/route-certificates", body.to_string())?;
        outputs.add_public("upload", &response.text());
    }

    for peer in peers {
        let account = json!({
            "Directory": format!("https://{}/", peer.address), "AgreeTOS": true,
            "ExternalKeyID": "id", "ExternalHMACKey": "PLANTED_hmac",
        });
        let refusal = http.put("/v1/rutter/route-acme", account.to_string())?.expect_status(400)?;
        outputs.add_public("account", &refusal.text());
    }

    contains(&http.get("/v1/rutter/route-certificates")?.text(), &["site.example"])?;
    contains(&http.get("/v1/rutter/audit")?.text(), &["certificate/site.example"])?;
    for path in
        ["route-certificates", "route-acme", "routes", "audit", "history/site.example", "digest"]
    {
        let response = http.get_json(&format!("/v1/rutter/{path}"))?;
        outputs.add_public(path, &format!("{response:#}"));
    }
    Ok(())
}
