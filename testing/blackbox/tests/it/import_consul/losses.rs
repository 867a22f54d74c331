//! Rows that a move could lose or freeze without anybody noticing.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use super::*;

fn set_liveness(both: &Move, node: &str, status: &str) -> Result<()> {
    let check = json!({ "CheckID": "serfHealth", "Name": "Serf Health Status", "Status": status });
    let body = json!({ "Node": node, "Address": "10.0.0.9", "Checks": [check] });

    both.in_consul().register_in_catalog(&body)
}

#[test]
fn an_instance_that_the_new_agent_lacks_is_withheld_and_prevents_the_switch() -> Result<()> {
    let both = Move { consul: Consul::live()?, rutter: Launch::durable().start()? };
    both.in_consul().register_in_catalog(api("d", 80, "passing"))?;
    set_liveness(&both, "d", "passing")?;
    let follower = both.follow(&[])?;

    set_liveness(&both, "d", "critical")?;
    both.rutter_has("/v1/health/service/api?passing", "", json!([]))?;
    let server = both.rutter.gossip.to_string();
    let agent =
        Launch::client().args(&["-node=d", "-bind=127.0.0.2", "-retry-join", &server]).listen()?;

    both.rutter_has("/v1/catalog/service/api", "", json!([]))?;
    prints(&follower, &["has not registered it", "instance api on d"])?;
    contains(
        &both.import("-switch", 2)?,
        &["before the move\n  service api on d", "Not switched"],
    )?;

    agent.client().register_service(r#"{"Name": "api", "ID": "api-2"}"#)?;
    both.rutter_has("/v1/health/service/api?passing", "/0/Service/ID", json!("api-2"))?;
    contains(&both.import("-switch", 0)?, &["all are the same"])
}

#[test]
fn a_service_of_consul_k8s_is_left_out_and_needs_a_source() -> Result<()> {
    let both = Move::new()?;
    let meta = json!({ "external-source": "kubernetes", "external-k8s-ns": "default" });
    let pod = json!({ "ID": "shop-1", "Service": "shop", "Meta": meta });
    let body = json!({ "Node": "k8s-sync", "Address": "127.0.0.1", "Service": pod });
    both.in_consul().register_in_catalog(&body)?;

    let report = both.import("-switch", 2)?;
    contains(&report, &["synced by consul-k8s", "instance shop-1 on k8s-sync"])?;
    contains(&report, &["service shop: present in Consul, missing in rutter", "Not switched"])?;

    ensure!(!both.import("-switch -force", 0)?.contains("all are the same"));
    both.rutter_has("/v1/catalog/node/k8s-sync", "", Value::Null)
}

#[test]
fn an_instance_with_an_unknown_field_is_copied_without_it() -> Result<()> {
    let both = Move::new()?;
    let mut body: Value = api("d", 80, "warning").parse()?;
    body["Service"]["Novelty"] = json!({ "Role": "a" });
    both.in_consul().register_in_catalog(&body)?;

    contains(&both.import("-switch", 0)?, &["the field \"Novelty\"", "instance api on d"])?;
    both.rutter_has("/v1/health/service/api", "/0/Checks/0/Status", json!("warning"))
}

#[test]
fn a_key_with_a_tab_is_refused_with_a_remedy_that_works() -> Result<()> {
    const SETTING: &str = "disable_http_unprintable_char_filter";
    let mut both = Move::new()?;
    both.consul.change(|data| {
        data.change_keys(&[&json!({ "Key": "a\tb", "Value": "eA==" })]);
    });
    contains(&both.import("-only=keys", 2)?, &["unprintable character", SETTING])?;

    both.rutter = Launch::dev().config(&json!({ SETTING: true })).start()?;
    both.import("-only=keys", 0)?;
    both.rutter_has("/v1/kv/a%09b", "/0/Value", json!("eA=="))
}

/// A message of DNS over TCP, with its length.
fn read_message(stream: &mut TcpStream) -> Result<Vec<u8>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;

    let mut message = length.to_vec();
    stream.take(u16::from_be_bytes(length).into()).read_to_end(&mut message)?;
    Ok(message)
}

/// Passes one query of each connection on, unless it is for the service `db`.
fn relay_all_but_db(listener: &TcpListener, server: SocketAddr) -> Result<()> {
    loop {
        let (mut client, _) = listener.accept()?;
        let query = read_message(&mut client)?;

        if !String::from_utf8_lossy(&query).contains("\x02db\x07service") {
            let mut upstream = TcpStream::connect(server)?;
            upstream.write_all(&query)?;
            client.write_all(&read_message(&mut upstream)?)?;
        }
    }
}

#[test]
fn an_unanswered_dns_query_is_a_difference_and_the_import_goes_on() -> Result<()> {
    let both = Move::new()?;
    let ours = both.rutter.dns;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let theirs = listener.local_addr()?;
    std::thread::spawn(move || relay_all_but_db(&listener, ours));

    let report = both.import(&format!("-consul-dns-addr={theirs} -dns-addr={ours}"), 2)?;

    contains(&report, &["DNS db.service.consul SRV\n  the response: missing"])?;
    ensure!(!report.contains("web.service.consul"), "{report}");
    both.rutter_has("/v1/kv/a", "/0/Key", json!("a"))
}
