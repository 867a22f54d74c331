//! `rutter why` must name the treatment that the matrix has observed.

use anyhow::{Context, Result, ensure};
use blackbox::commands::Cli;
use blackbox::expect::contains;
use catalog::assessment::{Reason, Treatment};

use crate::cases::{Case, Origin, Place};
use crate::site::Site;
use crate::ways::{Way, items};

/// Together these have every treatment. Each explanation reads all of HAProxy's state, so not every case is explained.
const REASONS: [Reason; 3] = [Reason::Drained, Reason::Critical, Reason::NodeCritical];

/// The ways that `why` explains by their policies.
const WAYS: [Way; 7] = [
    Way::MesosDns,
    Way::DcosDns,
    Way::CloudMapDns,
    Way::HaProxy,
    Way::VirtualIp,
    Way::Nixy,
    Way::Bamboo,
];

pub fn agrees_with_the_policies(site: &Site, cases: &[Case]) -> Result<()> {
    for &case in cases {
        let Some(reason) = case.condition.reason().filter(|it| REASONS.contains(it)) else {
            continue;
        };
        explains(site, case, reason).with_context(|| case.title())?;

        if case.origin == Origin::Marathon && reason == Reason::NodeCritical {
            let text =
                Cli::of(site.edge.agent.http).output(&["why", &case.service(Place::Alone)])?;
            let lines = [
                "policy of HAProxy (edge): last resort, because a check of its node is critical",
                "policy of task names: in use",
            ];
            contains(&text, &lines)?;
        }
    }

    Ok(())
}

fn explains(site: &Site, case: Case, reason: Reason) -> Result<()> {
    let path = format!("/v1/rutter/why/{}", case.service(Place::Alone));
    let explanation = site.edge.agent.client().get_json(&path)?;
    let instance = &explanation["Instances"][0];

    let has_drain = items(&instance["Checks"]).any(|check| check["Role"] == "drain");
    ensure!(has_drain == (reason == Reason::Drained), "{instance}");

    for policy in WAYS.into_iter().filter_map(|way| way.policy(case.origin)) {
        let decision = items(&instance["Policies"]).find(|it| it["Name"] == policy.name);
        let decision = decision.with_context(|| format!("no {} in {instance}", policy.name))?;

        let treatment = policy.treat(crate::assessment(case));
        ensure!(decision["Treatment"] == treatment.name(), "{decision}");
        ensure!(treatment == Treatment::Serve || decision["Reason"] == reason.name(), "{decision}");
    }

    Ok(())
}
