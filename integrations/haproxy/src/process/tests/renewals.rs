//! Certificates that are renewed while HAProxy runs.

use super::edge::{App, Edge, certificate};
use crate::process::master;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// Whether HAProxy has the certificate with that of its authority.
fn has_authority(edge: &Edge, path: &Path) -> bool {
    let command = format!("show ssl cert {}", path.display());
    let response = master::request(&edge.process.socket(), &command, Duration::from_secs(5));
    let response = response.unwrap();
    assert!(response.contains("Subject: "), "{response}");
    response.contains("Chain Subject: ")
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_renewed_certificate_is_used_without_a_reload() {
    let edge = Edge::new();
    let file = edge.place.path().join("a.pem");
    let directory = edge.place.path().join("all");
    let in_directory = directory.join("b.pem");
    let old = certificate(&["server", "server_key"]);
    let new = certificate(&["server", "authority", "server_key"]);
    fs::create_dir(&directory).unwrap();
    fs::write(&file, &old).unwrap();
    fs::write(&in_directory, &old).unwrap();
    let bind = format!("ssl crt {} crt {}", file.display(), directory.display());
    edge.set(vec![App { bind, ..App::new("/tls") }]);
    edge.deploy().await.unwrap();
    assert_eq!(edge.process.renew_certificates(), Vec::<std::path::PathBuf>::new());

    // With an empty line, as some tools write it.
    fs::write(&file, new.replace("-----BEGIN", "\n-----BEGIN")).unwrap();
    fs::write(&in_directory, &new).unwrap();
    assert!(edge.process.outdated().is_some() && !has_authority(&edge, &file));
    assert_eq!(edge.process.renew_certificates(), [file.clone(), in_directory.clone()]);
    assert!(has_authority(&edge, &file) && has_authority(&edge, &in_directory));
    assert!(edge.process.outdated().is_none());
    assert_eq!(edge.process.status().reloads, 0);

    // One that is too large for a command needs a reload.
    fs::write(&file, old.clone() + &"# comment\n".repeat(2000)).unwrap();
    assert_eq!(edge.process.renew_certificates(), Vec::<std::path::PathBuf>::new());
    assert!(edge.process.outdated().is_some());
    assert_eq!(edge.deploy().await.unwrap().omissions.diagnostics, []);
    assert!(!has_authority(&edge, &file) && edge.process.outdated().is_none());

    // So does one that is invalid: its last good version is kept.
    fs::write(&file, "nonsense").unwrap();
    assert_eq!(edge.process.renew_certificates(), Vec::<std::path::PathBuf>::new());
    assert!(edge.process.outdated().is_some());
    let diagnostic = edge.deploy().await.unwrap().omissions.diagnostics.remove(0);
    assert!(diagnostic.detail.ends_with("a copy of its last good version is in use"));
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_certificate_that_was_renewed_while_no_agent_ran_is_used() {
    let edge = Edge::new();
    let file = edge.place.path().join("a.pem");
    fs::write(&file, certificate(&["server", "server_key"])).unwrap();
    edge.set(vec![App { bind: format!("ssl crt {}", file.display()), ..App::new("/tls") }]);
    edge.deploy().await.unwrap();
    fs::write(&file, certificate(&["server", "authority", "server_key"])).unwrap();
    let successor = super::edge::open(edge.place.path(), true).unwrap();
    assert!(successor.adopt(edge.build().into()).await.is_some());
    assert_eq!(successor.renew_certificates(), std::slice::from_ref(&file));
    assert!(has_authority(&edge, &file));
}
