//! The verdict, and the screen of a cluster that is too large to start in a test.

use super::Summary;
use super::text::screen;
use api::*;

fn member(number: usize) -> StatusMember {
    StatusMember {
        name: format!("n{number}"),
        address: "10.0.0.1".to_owned(),
        role: if number >= 4997 { MemberRole::Server } else { MemberRole::Client },
        status: match number {
            3000 => Liveness::Failed,
            3001 => Liveness::Left,
            _ => Liveness::Alive,
        },
        version: (number != 4000).then(|| "0.3.0".to_owned()),
    }
}

/// The services that are down come last, after more degraded services than a summary lists.
fn service(number: u64) -> ServiceCounts {
    let warning = u64::from(number < 2500);
    ServiceCounts { name: format!("s{number}"), passing: 0, warning, critical: 1, min_healthy: 0 }
}

#[test]
fn thousands_of_members_services_and_findings_fit_on_one_screen() {
    let finding = |number| HealthFinding {
        kind: format!("kind-{number}"),
        cause: "é\n".repeat(1000),
        remedy: "mend it".to_owned(),
        ..HealthFinding::default()
    };
    let status = ClusterStatus {
        members: Some(MemberSummary::of((0..5000).map(member).collect(), |_| true)),
        services: Some(ServiceSummary::of((0..3000).map(service))),
        findings: (0..1000).map(finding).collect(),
        ..ClusterStatus::default()
    };

    let screen = screen(&Summary { status, ..Summary::default() });
    assert!(screen.lines().count() <= 35, "{screen}");
    assert!(screen.lines().all(|line| line.chars().count() <= 250), "{screen}");

    for expected in [
        "4998 alive, 1 failed",
        "0.3.0 (4998), unknown (1)",
        "n4999   10.0.0.1  server",
        "n3000   10.0.0.1  client  failed",
        "n4000   10.0.0.1  client  alive   unknown",
        "and 4992 more",
        "500 down, 2500 degraded",
        "s2509 and 490 more",
        "Remedy: mend it.",
        "and 994 more (kind-6,",
    ] {
        assert!(screen.contains(expected), "{expected:?} is not in:\n{screen}");
    }
}

#[test]
fn only_a_summary_with_all_services_and_findings_succeeds() {
    for (part, is_success) in [
        (StatusPart::Services, false),
        (StatusPart::Findings, false),
        (StatusPart::Members, true),
        (StatusPart::Security, true),
        (StatusPart::Backup, true),
    ] {
        let leader = Some(StatusLeader::default());
        let mut status = ClusterStatus { leader, ..ClusterStatus::default() };
        status.add_unseen(part.clone(), UnseenReason::Unavailable, "it is hidden");
        let mut summary = Summary { status, ..Summary::default() };

        assert_eq!(summary.obstacle().is_none(), is_success, "{part}");
        assert_eq!(screen(&summary).ends_with("Nothing needs attention."), is_success, "{part}");

        summary.unmet = Some("1 of 3 servers are healthy voters".to_owned());
        assert!(screen(&summary).ends_with("The cluster is not ready."), "{part}");
    }
}
