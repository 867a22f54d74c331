//! The fixtures of `testing/fixtures/haproxy`: from a response of Marathon to a file with the expected meaning.

use super::program::Directory;
use super::{Rendered, render};
use crate::fixtures::{CASES, options, routed};
use crate::settings::{Options, Runtime};
use std::fs;
use std::process::Command;
use std::sync::Arc;

/// Renders a fixture and compares the file with what is expected.
#[track_caller]
fn check(case: &str, change: impl Fn(&mut Options)) {
    let directory = Directory::new();
    let defaults = directory.options();
    let mut options = Options {
        name: defaults.name.clone(),
        directory: "/etc/haproxy".into(),
        admin_allow: defaults.admin_allow.clone(),
        maxconn: defaults.maxconn,
        socket: defaults.socket.clone(),
        hard_stop_after: defaults.hard_stop_after,
        ..options(case)
    };
    change(&mut options);
    let mut rendered = render(&routed(case), &options);
    assert_eq!((&rendered.refused, &rendered.diagnostics), (&vec![], &vec![]), "{case}");

    let file = directory.write(&rendered.configuration);
    let verify = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures/haproxy/verify.py");
    let mut python = Command::new("python3");
    let output = python.args(["-B", verify, case]).arg(&file).arg(directory.path()).output();
    let output = output.expect("python3 is installed");
    let said = String::from_utf8_lossy(&output.stdout);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        (said.trim(), error.trim()),
        ("same", ""),
        "{case}\n{}",
        rendered.configuration.text()
    );

    // The certificates and the directory of the fixture do not exist here.
    let place = |text: &str, rendered: &mut Rendered| {
        let to = if text == "/etc/haproxy" {
            directory.path().to_owned()
        } else {
            directory.certificate()
        };
        for section in &mut rendered.configuration.sections {
            let section = Arc::make_mut(section);
            section.text = section.text.replace(text, &to.display().to_string());
        }
    };
    let certificates = fs::read_to_string(&file).unwrap();
    let certificates = certificates.split_whitespace().filter(|word| word.ends_with(".pem"));
    certificates.chain(["/etc/haproxy"]).for_each(|text| place(text, &mut rendered));
    assert_eq!(directory.validate(&rendered.configuration), "", "{case}");
}

#[test]
#[ignore = "full tier: other programs"]
fn each_fixture_has_the_expected_meaning_and_haproxy_accepts_it() {
    for case in CASES {
        check(case, |_| {});
    }
}

#[test]
#[ignore = "full tier: other programs"]
fn spare_servers_change_nothing_else() {
    // The first fixture has exact lines, and in the third the cookies depend on the addresses then.
    let exact = ["01-nginx2", "03-sticky-redirect"];
    for case in CASES.into_iter().filter(|case| !exact.contains(case)) {
        check(case, |options| options.runtime = Runtime::Slots);
    }
}
