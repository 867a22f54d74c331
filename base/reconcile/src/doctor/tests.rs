//! Each rule with registrations that it reports and similar ones that it does not.

use super::*;
use catalog::Command;
use catalog::Token;
use doubles::rig::{Rig, put_node};
use model::{CheckDefinition, CheckId};

fn instance(node: &str, id: &str, address: &str, port: i64) -> Command {
    let node = node.into();
    let id = id.into();
    let address = address.into();
    let row = Instance { node, id, service: "web".into(), address, port, ..Instance::default() };
    Command::PutInstance(Box::new(row))
}

fn check_of(id: &str, status: &str, output: &str) -> Check {
    let id = CheckId::from(id);
    let status = Status::parse(status);
    let output = output.into();
    Check { node: "n1".into(), id, status, output, ..Check::default() }
}

fn rig(address: &str) -> Rig {
    let mut rig = Rig::default();
    rig.does(put_node("n1", 0, address));
    rig
}

fn found(rig: &Rig) -> Vec<String> {
    let permissions = rig.view.authorizer(&Token::default());
    let findings = examine(&rig.view, &permissions, Timestamp(rig.now)).expect("held");
    findings.iter().map(|it| format!("{:?} {}", it.severity, it.kind.word())).collect()
}

#[track_caller]
fn check(node: &str, address: &str, port: i64, expected: &[&str]) {
    let mut rig = rig(node);
    rig.does(instance("n1", "a", address, port));
    assert_eq!(found(&rig), expected, "{address}:{port} on {node}");
}

#[test]
fn addresses_and_ports_that_clients_cannot_use_are_reported() {
    for address in ["", "10.0.0.2", "2001:db8::1", "db_1.example.com.", "localhost.example"] {
        check("10.0.0.1", address, 80, &[]);
    }
    for address in
        ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1", "LocalHost", "a.localhost."]
    {
        check("10.0.0.1", address, 80, &["Problem loopback"]);
    }
    for address in ["0.0.0.0", "::", "10.0.0.2:80", "http://a", "[::2]", "10.0.0.256", "a b"] {
        check("10.0.0.1", address, 80, &["Problem address"]);
    }
    check("10.0.0.1", "", 0, &["Note port"]);
    for port in [-1, 65536] {
        check("10.0.0.1", "", port, &["Problem port"]);
    }
    check("", "", 80, &["Problem address"]);
}

#[test]
fn loopback_is_no_problem_while_all_agents_are_on_one_machine() {
    check("127.0.0.1", "", 80, &[]);
    check("127.0.0.1", "127.0.0.1", 80, &["Note loopback"]);
    let mut rig = rig("127.0.0.1");
    rig.does(instance("n1", "a", "", 80));
    rig.does(put_node("without-agent", 0, "10.0.0.2"));
    assert_eq!(found(&rig), [""; 0]);
    rig.does(put_node("n2", 7, "10.0.0.2"));
    assert_eq!(found(&rig), ["Problem loopback"]);
}

#[test]
fn an_endpoint_that_is_registered_twice_is_reported_once() {
    let mut rig = rig("2001:db8::1");
    rig.does(put_node("n2", 0, "10.0.0.2"));
    rig.does(instance("n1", "a", "", 80));
    rig.does(instance("n1", "b", "", 81));
    assert_eq!(found(&rig), [""; 0]);
    rig.does(instance("n2", "c", "2001:DB8:0::1", 80));
    assert_eq!(found(&rig), ["Problem duplicate"]);
}

#[test]
fn a_check_without_a_result_becomes_a_problem_after_a_while() {
    let mut rig = rig("10.0.0.1");
    for (id, output) in [("new", ""), ("failed", "refused"), ("_node_maintenance", "")] {
        rig.does(Command::PutCheck(Box::new(check_of(id, "critical", output))));
    }
    assert_eq!(found(&rig), ["Note check"]);
    rig.now += FIRST_RESULT_MS;
    assert_eq!(found(&rig), ["Problem check"]);
}

#[test]
fn an_expired_check_is_reported_only_if_it_never_had_a_report() {
    let mut rig = rig("10.0.0.1");
    let mut put = |id, status, output| {
        rig.does(Command::PutCheck(Box::new(check_of(id, status, output))));
    };
    put("silent", "critical", "");
    put("silent", "critical", outputs::TTL_EXPIRED);
    put("ended", "critical", "");
    put("ended", "passing", "");
    put("ended", "critical", outputs::TTL_EXPIRED);
    put("failing", "critical", "");
    put("failing", "critical", "disk full");
    put("failing", "critical", "TTL expired (last output before timeout follows): disk full");
    assert_eq!(found(&rig), ["Problem check"]);
}

#[test]
fn a_probe_that_no_agent_runs_is_reported() {
    let mut rig = rig("10.0.0.1");
    let run = CheckDefinition { tcp: "10.0.0.1:22".into(), ..CheckDefinition::default() };
    let check = Check { definition: Some(Box::new(run)), ..check_of("ssh", "passing", "") };
    rig.does(Command::PutCheck(Box::new(check)));
    assert_eq!(found(&rig), ["Problem check"]);
}
