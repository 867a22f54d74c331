//! What a node with each kind of certificate becomes at a server.

use super::compose::{Inputs, settings};
use super::{Own, ends, now};
use config::steps::{Step, Steps};
use net::tls::{Presented, Refusal, Role, Tls};
use pki::{Algorithm, Issuer, Key, Purpose, Terms};
use std::assert_matches;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

const SERVER: &str = "server.dc1.consul";

fn terms(name: &str, seconds_left: i64) -> Terms {
    let now = now().cast_signed();
    Terms {
        common_name: name.into(),
        serial: 1,
        not_before: now - 7200,
        not_after: now + seconds_left,
        ..Terms::default()
    }
}

fn root() -> Issuer {
    let terms =
        Terms { purpose: Purpose::Authority { permitted: Vec::new() }, ..terms("root", 86_400) };
    Issuer::root(&terms, Key::generate(Algorithm::P256).unwrap()).unwrap()
}

/// A node after so many steps, with a certificate for a name or a SPIFFE id.
fn node(root: &Issuer, name: &str, seconds_left: i64, steps: usize) -> Inputs {
    let key = Key::generate(Algorithm::P256).unwrap();
    let mut terms = terms("node", seconds_left);
    match name.starts_with("spiffe:") {
        true => terms.uri = Some(name.to_owned()),
        false => terms.dns_names = vec![name.to_owned()],
    }
    let own = Own {
        peer_roots: String::new(),
        roots: root.certificate().pem(),
        chain: root.sign(&terms, &key.public()).unwrap().pem(),
        key: key.pem(),
    };
    Inputs {
        own,
        steps: Steps { done: Step::all().take(steps).collect() },
        server_name: SERVER.into(),
        ..Inputs::default()
    }
}

async fn role(client: &Inputs, behind: u64, server: &Inputs) -> Result<Role, String> {
    let (tls, presented) = present(client, behind, server).await;
    presented.and_then(|it| tls.role(&it)).map_err(|refusal| refusal.to_string())
}

/// The TLS of the server, and what it has seen of a client whose clock may be behind.
async fn present(
    client: &Inputs,
    behind: u64,
    server: &Inputs,
) -> (Tls, Result<Presented, Refusal>) {
    let [client, server] = [(client, now() - behind), (server, now())].map(|(inputs, now)| {
        let [.., between] = settings(inputs, now);
        let tls = Tls::default();
        tls.set(between.prepare().unwrap());
        tls
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let dial = async {
        let mut stream = client.connect(stream, net::tls::Expected::Server).await.ok()?;
        stream.write_all(b"r").await.ok().map(|()| stream)
    };
    let (_open, accepted) =
        tokio::join!(dial, server.accept_node(listener.accept().await.unwrap().0));

    (server, accepted.map(|(_, presented)| presented))
}

#[tokio::test]
async fn the_certificate_decides_what_a_node_may_request() {
    let root = root();
    let server = node(&root, SERVER, 60, 4);
    for (name, left, behind, steps, expected) in [
        (SERVER, 60, 0, 3, Ok(Role::Server)),
        ("client.dc1.consul", 60, 0, 3, Ok(Role::Agent)),
        ("server.dc2.consul", 60, 0, 3, Ok(Role::Agent)),
        (SERVER, -60, 0, 3, Ok(Role::Applicant)),
        (SERVER, -60, 3600, 3, Err("its certificate has expired")),
        (
            "spiffe://t.consul/ns/default/dc/dc1/svc/web",
            60,
            0,
            3,
            Err("its certificate is that of a service"),
        ),
        (SERVER, 60, 0, 2, Err("it sends plain text")),
    ] {
        let found = role(&node(&root, name, left, steps), behind, &server).await;
        let is_expected = expected.map_or_else(
            |words| found.as_ref().is_err_and(|it| it.starts_with(words)),
            |it| found == Ok(it),
        );
        assert!(is_expected, "{name} with {left} s after {steps} steps: {found:?}");
    }
}

#[tokio::test]
async fn each_step_works_with_the_one_before() {
    let root = root();
    for steps in 1..Step::TLS.len() {
        let earlier = node(&root, SERVER, 60, steps);
        let later = node(&root, SERVER, 60, steps + 1);
        assert_eq!(role(&earlier, 0, &later).await, Ok(Role::Server), "{steps}");
        assert_eq!(role(&later, 0, &earlier).await, Ok(Role::Server), "{steps}");
    }
}

#[tokio::test]
async fn a_server_is_no_applicant_if_certificates_become_required_during_its_handshake() {
    let root = root();
    let (tls, presented) =
        present(&node(&root, SERVER, 60, 3), 0, &node(&root, SERVER, 60, 3)).await;

    let [.., requiring] = settings(&node(&root, SERVER, 60, 4), now());
    tls.set(requiring.prepare().unwrap());

    assert_matches!(tls.role(&presented.unwrap()), Err(Refusal::NoCertificate));
}

#[test]
fn the_end_of_a_file_is_that_of_its_certificate() {
    let mut inputs = node(&root(), SERVER, -60, 0);
    inputs.files[0].identity = std::mem::take(&mut inputs.own).identity();
    let ends = ends::of(&settings(&inputs, now()), &inputs.own);
    assert!(
        ends.len() == 1 && ends.values().all(|end| (60..600).contains(&(now() - end))),
        "{ends:?}"
    );
}

#[test]
fn an_error_of_the_files_is_logged_once_and_not_after_its_repair() {
    let mut failures = super::Failures::default();
    let attempts = [Some("a"), Some("a"), None, None, Some("a"), Some("b"), Some("b"), Some("b")];
    let logged = attempts.map(|error| failures.note(error.map(str::to_owned)).is_some());
    assert_eq!(logged, [false, true, false, false, false, false, true, false]);
}

#[tokio::test]
async fn an_ended_certificate_of_a_server_gives_no_role_by_itself() {
    let foreign = root();
    let root = root();
    let server = Inputs { is_server: true, ..node(&root, SERVER, 60, 4) };

    // Whether the client is a server of the log is decided later, and only for the first of these.
    for (signer, id, expected) in [
        (&root, "agent/server/dc/dc1", "EndedServer"),
        (&root, "agent/client/dc/dc1/id/a1", "Expired"),
        (&root, "ns/default/dc/dc1/svc/agent/server/dc/dc1", "Expired"),
        (&foreign, "agent/server/dc/dc1", "UnknownAuthority"),
    ] {
        let key = Key::generate(Algorithm::P256).unwrap();
        let uri = Some(format!("spiffe://t.consul/{id}"));
        let terms = Terms { uri, dns_names: vec![SERVER.to_owned()], ..terms("node", -60) };
        let chain = signer.sign(&terms, &key.public()).unwrap().pem();
        let client =
            Inputs { own: Own { chain, key: key.pem(), ..server.own.clone() }, ..server.clone() };

        let (tls, presented) = present(&client, 0, &server).await;
        let found = presented.as_ref().map_or_else(|it| format!("{it:?}"), |it| format!("{it:?}"));
        assert_eq!(found, expected, "{id}");
        assert!(presented.and_then(|it| tls.role(&it)).is_err(), "{id}");
    }
}
