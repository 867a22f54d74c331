//! Members and servers of a cluster.

use crate::support::{TestServer, socket, start_with};
use catalog::Acl;
use model::{Autopilot, Index};
use rutter_core::{
    BoxFuture, Credential, DiskSpace, Leadership, LogServer, Member, MemberStatus, Membership,
    MembershipError, ServerHealth, ServerRef,
};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use uuid::Uuid;

/// The servers `n1` to `n3`, of which `n1` leads, and a record of all changes that were requested.
#[derive(Default)]
struct ThreeServers {
    requested: Mutex<Vec<String>>,
    failed: Mutex<Option<String>>,
    free_mib: Mutex<u64>,
    findings: Mutex<Vec<rutter_core::Finding>>,
    refusal: Mutex<Option<MembershipError>>,
}

impl ThreeServers {
    fn note(&self, what: String) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.requested.lock().unwrap().push(what);
        let refusal = self.refusal.lock().unwrap().clone();
        Box::pin(async move { refusal.map_or(Ok(()), Err) })
    }

    fn requested(&self) -> Vec<String> {
        std::mem::take(&mut *self.requested.lock().unwrap())
    }

    fn refuse(&self, error: MembershipError) {
        *self.refusal.lock().unwrap() = Some(error);
    }

    fn is_failed(&self, name: &str) -> bool {
        self.failed.lock().unwrap().as_deref() == Some(name)
    }
}

fn id(n: u128) -> String {
    Uuid::from_u128(n).to_string()
}

impl Membership for ThreeServers {
    fn members(&self) -> Vec<Member> {
        let member = |n: u8| {
            let name = format!("n{n}");
            let status =
                if self.is_failed(&name) { MemberStatus::Failed } else { MemberStatus::Alive };
            let tags = [("role", "consul"), ("build", "1.22.0:abc")];
            let tags = tags.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            Member {
                name,
                address: [10, 0, 0, n].into(),
                port: 8301,
                tags,
                status,
                version: None,
                last_backup: None,
            }
        };
        (1..=3).map(member).collect()
    }

    fn findings(&self, _: Credential) -> BoxFuture<'_, Vec<rutter_core::Finding>> {
        Box::pin(std::future::ready(self.findings.lock().unwrap().clone()))
    }

    fn join(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.note(format!("join {}", address.ip()))
    }

    fn force_leave(&self, name: String, prune: bool) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.note(format!("force-leave {name} {prune}"))
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        self.requested.lock().unwrap().push("leave".to_owned());
        Box::pin(async {})
    }

    fn servers(&self) -> Vec<LogServer> {
        let server = |n: u8| LogServer {
            id: id(n.into()),
            name: Some(format!("n{n}")),
            address: format!("10.0.0.{n}:8300"),
            is_leader: n == 1,
            has_vote: true,
        };
        (1..=3).map(server).collect()
    }

    fn servers_at_leader(
        &self,
        _: Credential,
    ) -> BoxFuture<'_, Result<Vec<ServerHealth>, MembershipError>> {
        let refusal = self.refusal.lock().unwrap().clone();
        let health = |server: LogServer| {
            let is_failed = self.is_failed(server.name.as_deref().unwrap_or_default());
            ServerHealth {
                server,
                last_index: 40,
                last_term: 2,
                last_contact: (!is_failed).then_some(Duration::from_millis(20)),
                stable_since: None,
                disk: Some(DiskSpace {
                    free: *self.free_mib.lock().unwrap() << 20,
                    reserve: 64 << 20,
                }),
            }
        };
        let all = self.servers().into_iter().map(health).collect();
        Box::pin(async move { refusal.map_or(Ok(all), Err) })
    }

    fn autopilot(
        &self,
        _: Credential,
        _: bool,
    ) -> BoxFuture<'_, Result<(Autopilot, Index), MembershipError>> {
        Box::pin(async { Ok((Autopilot::default(), Index(1))) })
    }

    fn remove_server(
        &self,
        _: Credential,
        server: ServerRef,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.note(format!("remove {server:?}"))
    }

    fn transfer_leadership(
        &self,
        _: Credential,
        to: Option<ServerRef>,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.note(format!("transfer {to:?}"))
    }

    fn allow_joining(&self) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.note("allow".to_owned())
    }
}

fn three() -> (TestServer, Arc<ThreeServers>) {
    let servers = Arc::new(ThreeServers::default());
    let membership = Arc::<ThreeServers>::clone(&servers);
    let face = start_with(Acl::Off, |context| {
        context.identity.encrypted = true;
        context.membership = Some(membership);
    });
    (face, servers)
}

#[tokio::test]
async fn members_are_listed_with_their_status() {
    let (face, servers) = three();
    *servers.failed.lock().unwrap() = Some("n3".to_owned());
    let members = face.json("/v1/agent/members").await;
    let shown = |n: usize| json!([members[n]["Name"], members[n]["Addr"], members[n]["Status"]]);
    assert_eq!(shown(0), json!(["n1", "10.0.0.1", 1]));
    assert_eq!(shown(2), json!(["n3", "10.0.0.3", 4]));
    assert_eq!(members[1]["Tags"]["build"], "1.22.0:abc");
    let failed = face.json("/v1/agent/members?filter=Status%20%3D%3D%204").await;
    assert_eq!((failed[0]["Name"].as_str(), failed.as_array().unwrap().len()), (Some("n3"), 1));
    let wan = face.json("/v1/agent/members?wan=1").await;
    assert_eq!((wan[0]["Name"].as_str(), wan.as_array().unwrap().len()), (Some("n1.dc1"), 1));

    let own = face.json("/v1/agent/self").await;
    assert_eq!(own["Member"]["Addr"], "10.0.0.1");
    let serf = &own["Stats"]["serf_lan"];
    let figures = ["members", "failed", "left", "encrypted"].map(|name| serf[name].as_str());
    assert_eq!(figures, [Some("3"), Some("1"), Some("0"), Some("true")]);
    let configuration = own["Stats"]["raft"]["latest_configuration"].as_str().unwrap_or_default();
    let last = format!("{{Suffrage:Voter ID:{} Address:10.0.0.3:8300}}]", id(3));
    assert!(configuration.ends_with(&last), "{configuration}");
}

#[tokio::test]
async fn changes_of_the_members_are_requested() {
    let (face, servers) = three();
    let other = socket();
    let at = other.local_addr().expect("bound");
    for (path, requested) in [
        (format!("join/{at}"), "join 127.0.0.1"),
        ("force-leave/n3".to_owned(), "force-leave n3 false"),
        ("force-leave/n3?prune".to_owned(), "force-leave n3 true"),
        ("leave".to_owned(), "leave"),
    ] {
        face.must(&format!("/v1/agent/{path}"), "").await;
        assert_eq!(servers.requested(), [requested], "{path}");
    }
    assert_eq!(face.process.asked().leaves, 1, "the process ends after it has left");
    face.must("/v1/rutter/allow-join", "").await;
    assert_eq!(servers.requested(), ["allow"]);

    servers.refuse(MembershipError::Refused("another cluster".to_owned()));
    let reply = face.put(&format!("/v1/agent/join/{at}"), "").await;
    let text = format!("1 error occurred:\n\t* Failed to join {at}: another cluster\n\n");
    assert_eq!((reply.status, reply.body), (500, text));
    servers.refuse(MembershipError::NotFound("x".to_owned()));
    let reply = face.put("/v1/agent/force-leave/x", "").await;
    assert_eq!(reply.body, "agent: No node found with name 'x'");
}

#[tokio::test]
async fn servers_of_the_log_are_listed_and_removed() {
    let (face, servers) = three();
    let peers = face.json("/v1/status/peers").await;
    assert_eq!(peers, json!(["10.0.0.1:8300", "10.0.0.2:8300", "10.0.0.3:8300"]));
    let all = face.json("/v1/operator/raft/configuration").await;
    let second = json!({
        "ID": id(2), "Node": "n2", "Address": "10.0.0.2:8300", "Leader": false,
        "ProtocolVersion": "3", "Voter": true, "LastIndex": 40,
    });
    assert_eq!(all["Servers"][1], second);

    for (query, removed) in [
        (format!("id={}", id(3)), format!("remove Id({:?})", id(3))),
        ("address=10.0.0.3:8300".to_owned(), "remove Address(\"10.0.0.3:8300\")".to_owned()),
    ] {
        let reply = face.ask("DELETE", &format!("/v1/operator/raft/peer?{query}"), "", "").await;
        assert_eq!(reply.said(), (200, ""));
        assert_eq!(servers.requested(), [removed]);
    }
    servers.refuse(MembershipError::NotFound("x".to_owned()));
    let reply = face.ask("DELETE", "/v1/operator/raft/peer?id=x", "", "").await;
    let text = "id \"x\" was not found in the Raft configuration";
    assert_eq!(reply.said(), (500, text));

    servers.refuse(MembershipError::NoLeader);
    let reply = face.get("/v1/operator/raft/configuration").await;
    assert_eq!(reply.said(), (500, "No cluster leader"));
    let all = face.json("/v1/operator/raft/configuration?stale").await;
    assert_eq!(all["Servers"].as_array().map(Vec::len), Some(3));
}

#[tokio::test]
async fn leadership_is_transferred_to_a_known_server() {
    let (face, servers) = three();
    for (query, outcome) in [
        (String::new(), Ok("transfer None".to_owned())),
        (format!("?id={}", id(2)), Ok(format!("transfer Some(Id({:?}))", id(2)))),
        (format!("?id={}", id(1)), Err("cannot transfer leadership to itself")),
        ("?id=x".to_owned(), Err("Could not find address for server id x")),
    ] {
        let path = format!("/v1/operator/raft/transfer-leader{query}");
        let reply = face.ask("POST", &path, "", "").await;
        let expected = match &outcome {
            Ok(_) => (200, "{\"Success\":true}"),
            Err(text) => (500, *text),
        };
        assert_eq!(reply.said(), expected, "{query}");
        assert_eq!(servers.requested(), outcome.ok().into_iter().collect::<Vec<_>>(), "{query}");
    }
}

#[tokio::test]
async fn a_failed_server_makes_the_cluster_unhealthy() {
    let (face, servers) = three();
    let health = face.json("/v1/operator/autopilot/health").await;
    assert_eq!((&health["Healthy"], &health["FailureTolerance"]), (&json!(true), &json!(1)));
    assert_eq!(health["Servers"][1]["LastContact"], "20ms");

    *servers.failed.lock().unwrap() = Some("n3".to_owned());
    let reply = face.get("/v1/operator/autopilot/health").await;
    assert_eq!(reply.status, 429, "{}", reply.body);
    let health = reply.json();
    assert_eq!((&health["Healthy"], &health["FailureTolerance"]), (&json!(false), &json!(0)));
    assert_eq!(health["Servers"][2]["SerfStatus"], "failed");
    let state = face.json("/v1/operator/autopilot/state").await;
    assert_eq!(state["Servers"][id(1)]["Status"], "leader");
    assert_eq!(state["Servers"][id(3)]["Healthy"], false);
    assert_eq!(state["Voters"].as_array().map(Vec::len), Some(3));

    face.catalog.set_leadership(Leadership::default());
    let reply = face.get("/v1/operator/autopilot/health").await;
    assert_eq!(reply.said(), (500, "No cluster leader"));
}

#[tokio::test]
async fn no_server_leaves_if_the_others_would_be_no_majority() {
    let (face, servers) = three();
    *servers.failed.lock().unwrap() = Some("n3".to_owned());
    for (path, name) in [("/v1/agent/leave", "n1"), ("/v1/agent/force-leave/n2", "n2")] {
        let reply = face.put(path, "").await;
        let why = format!(
            "without {name}, the servers that are alive would not be a majority (down: n3); nothing"
        );
        assert!(reply.status == 500 && reply.body.starts_with(&why), "{}", reply.body);
    }
    assert_eq!(servers.requested(), [""; 0]);
    face.must("/v1/agent/force-leave/n3", "").await;
    assert_eq!(servers.requested(), ["force-leave n3 false"]);
}

#[tokio::test]
async fn what_needs_attention_is_listed_with_the_worst_first() {
    let (face, servers) = three();
    let findings = async || {
        let health = face.json("/v1/rutter/health").await;
        let all = health["Findings"].as_array().expect("a list").iter();
        all.map(|one| one["Kind"].as_str().expect("a text").to_owned()).collect::<Vec<_>>()
    };
    *servers.free_mib.lock().unwrap() = 5000;
    assert_eq!(findings().await, [""; 0]);
    *servers.free_mib.lock().unwrap() = 500;
    assert_eq!(findings().await, ["disk-low"; 3]);
    *servers.free_mib.lock().unwrap() = 63;
    *servers.failed.lock().unwrap() = Some("n3".to_owned());
    let full = ["disk-full"; 3].into_iter();
    assert_eq!(findings().await, Vec::from_iter(full.chain(["no-tolerance", "server-down"])));
    face.catalog.set_leadership(Leadership::default());
    assert_eq!(findings().await, ["no-leader", "server-down"]);
}

#[tokio::test]
async fn a_missing_server_is_named_with_the_cause() {
    use rutter_core::FindingKind::{NoUdp, Rejected, Unreachable};
    let (face, servers) = three();
    *servers.failed.lock().unwrap() = Some("n3".to_owned());
    face.catalog.set_leadership(Leadership::default());
    let texts = async |findings: &[(rutter_core::FindingKind, &str)]| {
        let about =
            |(kind, text): &(rutter_core::FindingKind, &str)| kind.about("n3", (*text).to_owned());
        *servers.findings.lock().unwrap() = findings.iter().map(about).collect();
        face.json("/v1/rutter/health").await["Findings"].to_string()
    };
    let dead = texts(&[(Unreachable, "refused"), (NoUdp, "silent"), (Unreachable, "again")]).await;
    assert!(
        dead.contains("n3 is down (refused). Remedy: start it") && !dead.contains("again"),
        "{dead}"
    );
    assert!(dead.contains("silent. Remedy: allow UDP"), "{dead}");
    let running = texts(&[(Rejected, "expired")]).await;
    assert!(running.contains("expired. Remedy") && !running.contains("force-leave"), "{running}");
}
