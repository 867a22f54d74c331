//! One day: a new cluster, its mishaps, and the time in which it must recover.
//!
//! A day is a process on a machine of its own. No day inherits anything, so its plan is enough to replay it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use blackbox::cluster::CLIENT;
use blackbox::netns::Network;
use blackbox::wait::{let_pass, until_at_ease};
use fakes::kubernetes::ControlPlane;

use crate::background::{for_the_day, repeat, spawn};
use crate::cast::{Node, Protection};
use crate::chronicle::{Chronicle, Episode, Refusal};
use crate::diary::Diary;
use crate::judge::{CALM_BOUND, RECOVERY, disagreement};
use crate::mishaps::{Mishap, Scene};
use crate::observers::{self, Interest, beacons};
use crate::plan::Plan;
use crate::site::Site;
use crate::stage::Stage;
use crate::world::World;
use crate::{operator, stalls};

/// The name of the file that a day leaves for the judge.
pub const CHRONICLE_FILE: &str = "chronicle.json";

/// How long the first agreement of all clients may take, on a busy machine too.
const DAWN_TIMEOUT: Duration = Duration::from_secs(90);

/// How long a day without mishaps is watched.
const QUIET_DAY: Duration = Duration::from_secs(80);

/// How long the clients are watched after the time for recovery.
const EVENING: Duration = CALM_BOUND.saturating_add(Duration::from_secs(2));

/// How often the service managers look after their nodes.
const SUPERVISION_PAUSE: Duration = Duration::from_millis(250);

/// Lives a day, and writes its chronicle and the logs of its nodes into a directory.
pub fn live(plan: &Plan, directory: &Path) -> Result<()> {
    let diary = for_the_day(Diary::new());
    diary.chronicle().has_tls = plan.protection() != Protection::None;

    let network = for_the_day(Network::new()?);
    network.connect_this_process(CLIENT)?;

    let kubernetes = match plan.has_kubernetes() {
        true => Some(for_the_day(ControlPlane::start_at(CLIENT.into())?)),
        false => None,
    };
    let kubeconfig = kubernetes.map(|api| api.file("kubeconfig"));

    let site = for_the_day(Site::new(network, plan.protection(), plan.nodes(), kubeconfig, diary)?);
    let world = for_the_day(World::start(site, kubernetes, plan.seed, diary)?);
    let stage = Stage { site, world, diary };

    spawn("starvation", move || stalls::watch(diary));
    let lived = match dawn(stage) {
        Ok(()) => go_through(plan, stage),
        Err(error) => blame_failed_dawn(diary, error),
    };

    site.save_logs(directory)?;
    let chronicle = diary.chronicle().clone();
    std::fs::write(directory.join(CHRONICLE_FILE), serde_json::to_vec(&chronicle)?)?;
    lived
}

/// Founds the cluster, and waits until every client finds every service.
fn dawn(stage: Stage) -> Result<()> {
    let Stage { site, diary, .. } = stage;

    for &node in &site.nodes {
        spawn(node.name(), move || repeat(SUPERVISION_PAUSE, || site.machine(node).supervise()));
    }
    site.found()?;
    if site.has_secondary() {
        add_secondary(stage)?;
    }

    let interests = observers::start(stage);
    until_at_ease("the first right answers", DAWN_TIMEOUT, SUPERVISION_PAUSE, || {
        all_is_well(&diary.chronicle(), &interests)
    })?;

    diary.chronicle().backup = diary.now();
    site.operate(&["snapshot", "save", &site.backup()]).map(drop)
}

/// Passes the error on, unless the machine was too busy for a cluster. Such a day counts as not judged.
fn blame_failed_dawn(diary: &Diary, error: anyhow::Error) -> Result<()> {
    if diary.chronicle().stalls.len() < stalls::STALLS_OF_A_STARVED_DAWN {
        return Err(error);
    }

    diary.note(format!("the cluster did not get ready: {error:#}"));
    diary.chronicle().is_starved_at_dawn = true;
    Ok(())
}

/// Founds dc2, waits until each datacenter sees the other, and saves the backup of dc2.
fn add_secondary(stage: Stage) -> Result<()> {
    let Stage { site, diary, .. } = stage;
    site.found_secondary()?;

    beacons::start(stage)?;
    until_at_ease("the first answers across datacenters", DAWN_TIMEOUT, SUPERVISION_PAUSE, || {
        beacons::ensure_all_are_seen(site, &diary.chronicle().beacons)
    })?;

    site.operate_secondary(&["snapshot", "save", &site.secondary_backup()]).map(drop)
}

fn all_is_well(chronicle: &Chronicle, interests: &[Interest]) -> Result<()> {
    let mut latest = BTreeMap::new();
    for observation in &chronicle.observations {
        let interest = Interest { observer: observation.observer, service: observation.service };
        latest.insert(interest, observation);
    }

    for interest in interests {
        let Interest { observer, service } = interest;
        let observation =
            latest.get(interest).with_context(|| format!("{observer} has no answer"))?;

        if let Some(difference) = disagreement(chronicle, observation) {
            bail!("{observer}, {service}: {difference}");
        }
        let has_all = chronicle.instances_of(*service).all(|it| observation.answer.contains(it));
        ensure!(has_all, "{observer}, {service}: {:?}", observation.answer);
    }

    for server in Node::SERVERS {
        let report = chronicle.health_reports.iter().rfind(|report| report.server == server);
        let report = report.with_context(|| format!("{server} has given no report"))?;
        ensure!(report.entries.is_empty(), "{server} reports {:?}", report.texts());
    }

    observers::ensure_store_is_used(&chronicle.store)
}

fn go_through(plan: &Plan, stage: Stage) -> Result<()> {
    let diary = stage.diary;
    let morning = diary.now();
    diary.note("all clients agree with the truth");

    // The founding may be slow without harm.
    diary.chronicle().longest_stall = Duration::ZERO;
    stage.world.begin_churn();

    if plan.mishaps.is_empty() {
        let_pass(QUIET_DAY);
    } else {
        befall_together(&plan.mishaps, plan.seed, stage);
        let mut last_act = operator::follow_advice(stage, morning)?;

        let mut unfinished = plan.mishaps.clone();
        unfinished.retain(|mishap| mishap.is_repeatable && was_refused(diary, mishap));
        if !unfinished.is_empty() {
            befall_together(&unfinished, plan.seed, stage);
            last_act = diary.now();
        }

        let_pass((last_act + RECOVERY + EVENING).saturating_sub(diary.now()));
    }

    let watched = diary.since(morning);
    diary.chronicle().watched = watched;
    Ok(())
}

fn was_refused(diary: &Diary, mishap: &Mishap) -> bool {
    diary.chronicle().refusals.iter().any(|refusal| refusal.mishap == mishap.name)
}

fn befall_together(mishaps: &[&Mishap], seed: u64, stage: Stage) {
    std::thread::scope(|scope| {
        for mishap in mishaps {
            scope.spawn(move || befall(mishap, seed, stage));
        }
    });
}

fn befall(mishap: &Mishap, seed: u64, stage: Stage) {
    let diary = stage.diary;
    let mut scene = Scene::new(stage, seed, mishap.name);
    let_pass(scene.delay());

    let began = diary.now();
    diary.note(format!("{} begins", mishap.name));

    let outcome = (mishap.befall)(&mut scene);
    match &outcome {
        Ok(()) => diary.note(format!("{} is over", mishap.name)),
        Err(error) => {
            diary.note(format!("{} is given up: {error:#}", mishap.name));

            let refusal = Refusal {
                mishap: mishap.name.to_owned(),
                at: diary.now(),
                error: format!("{error:#}"),
                is_final: was_refused(diary, mishap),
            };
            diary.chronicle().refusals.push(refusal);
        }
    }

    let span = diary.since(began);
    let episode = Episode { mishap: mishap.name.to_owned(), span, is_complete: outcome.is_ok() };
    diary.chronicle().mishaps.push(episode);
}
