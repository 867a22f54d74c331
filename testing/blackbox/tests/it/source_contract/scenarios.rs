//! The scenarios that every source runs, once in calm weather and once with an interruption after each step.

use super::stage::{Stage, numbers};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::lacks;
use blackbox::findings::Finding;
use blackbox::wait::{SOON, until_true};
use fakes::systems::State::{Ready, Starting, Stopped};
use fakes::systems::{APART, REGISTERED, Task, tasks};
use serde_json::{Value, json};

/// An interval after which no test is running any more.
const NEVER: u32 = 3600;

pub fn a_part_fails_alone_also_after_a_restart(stage: &mut Stage) -> Result<()> {
    let has_part = |report: &Value, holds: fn(&Value) -> bool| {
        report["Parts"].as_array().into_iter().flatten().any(holds)
    };

    stage.system.apply(&[tasks("web", 0..4, Ready), tasks(APART, 100..102, Ready)].concat());
    stage.start_reader(1)?;
    stage.serves("web", 0..4)?;
    stage.serves(APART, 100..102)?;

    stage.next_step()?.break_part();
    stage.report(|report| has_part(report, |part| part["State"] != "current"))?;

    stage.next_step()?.apply(&tasks("web", 0..1, Stopped));
    stage.serves("web", 1..4)?;

    let replacement = [tasks("web", 1..2, Stopped), tasks("web", 4..5, Ready)].concat();
    stage.step_unobserved(|system| system.apply(&replacement))?;

    // A row does not say which file has listed it.
    stage.serves("web", if stage.kind == "file" { 1..5 } else { 2..5 })?;
    stage.report(|report| {
        has_part(report, |part| part["Complete"] == false && part["AgeSeconds"].is_null())
    })?;
    stage.serves(APART, 100..102)
}

pub fn a_source_that_hangs_is_not_current_and_recovers(stage: &mut Stage) -> Result<()> {
    stage.system.apply(&tasks("web", 0..2, Ready));
    stage.start_reader(1)?;
    stage.serves("web", 0..2)?;

    stage.next_step()?.hang(true);
    stage.report(|report| report["State"] == "failing" && report["AgeSeconds"].is_number())?;
    stage.serves("web", 0..2)?;

    // If an agent reads the source, the finding must travel to the server.
    let source = format!("{}/main", stage.kind);
    let finding = Finding::wait_for(&stage.catalog().cli(), "failing", &[&source])?;

    finding.ends_by("rutter sources", || {
        let system = stage.next_step()?;
        system.hang(false);
        system.apply(&tasks("web", 2..3, Ready));
        Ok(())
    })?;
    stage.serves("web", 0..3)?;
    stage.report(|report| report["State"] == "current").map(drop)
}

pub fn a_confirmed_end_is_not_held_even_if_its_event_is_lost(stage: &mut Stage) -> Result<()> {
    stage.system.apply(&tasks("web", 0..30, Ready));
    stage.start_reader(1)?;
    stage.serves("web", 0..30)?;

    stage.next_step()?.apply(&tasks("web", 0..15, Stopped));
    if stage.kind == "file" {
        // Nothing confirms that a line was meant to be removed.
        return stage.report(|report| report["Held"] == 15).map(drop);
    }
    stage.serves("web", 15..30)?;

    stage.step_unobserved(|system| system.apply(&tasks("web", 15..28, Stopped)))?;
    stage.serves("web", 28..30)?;

    lacks(&stage.output(), "mass loss")
}

/// No periodic read helps, so what has no event must be read because tasks wait for it.
pub fn a_rollout_with_events_never_empties_the_service(stage: &mut Stage) -> Result<()> {
    stage.system.apply(&tasks("web", 0..20, Ready));
    stage.start_reader(NEVER)?;

    roll_out(stage, |stage, tasks| {
        let system = stage.next_step()?;
        until_true("the events", 4 * SOON, || system.is_followed())?;

        system.apply(tasks);
        tasks.iter().for_each(|task| system.announce(task));
        Ok(())
    })
}

pub fn a_rollout_without_events_never_empties_the_service(stage: &mut Stage) -> Result<()> {
    stage.system.refuse_events();
    stage.system.apply(&tasks("web", 0..20, Ready));
    stage.start_reader(1)?;

    roll_out(stage, |stage, tasks| {
        stage.next_step()?.apply(tasks);
        Ok(())
    })
}

/// Replaces 20 tasks: the old ones stop in the moment in which the new ones are ready.
fn roll_out(stage: &mut Stage, step: impl Fn(&mut Stage, &[Task]) -> Result<()>) -> Result<()> {
    let index = |stage: &Stage| stage.catalog().client().get("/v1/health/service/web")?.index();
    let old_tasks = Vec::from_iter(0..20);

    stage.serves("web", 0..20)?;
    let first = index(stage)?;

    step(stage, &tasks("web", 20..40, Starting))?;
    stage.report(|report| report["InCatalog"].as_u64() >= Some(40) || stage.kind == "file")?;

    // Containers fail for a moment with the node of a reader that was killed, so the old tasks may have yet to return.
    let passing = numbers(stage.catalog(), "web?passing")?;
    ensure!(passing.iter().all(|task| old_tasks.contains(task)), "unknown is not healthy");
    stage.serves("web", 0..20)?;

    step(stage, &[tasks("web", 20..40, Ready), tasks("web", 0..20, Stopped)].concat())?;
    stage.serves("web", 20..40)?;

    for at in first..=index(stage)? {
        ensure!(healthy_at(stage, at)? > 0, "empty at {at}: {}", stage.output());
    }

    let at_first = numbers(stage.catalog(), &format!("web?passing&at={first}"))?;
    ensure!(at_first == old_tasks, "the past is read");
    Ok(())
}

/// How many tasks passed their own checks at an index.
///
/// The check of their node does not count. Containers are on the node of the reader, which fails when that is killed.
fn healthy_at(stage: &Stage, index: u64) -> Result<usize> {
    let entries =
        stage.catalog().client().get_json(&format!("/v1/health/service/web?at={index}"))?;
    let passes = |check: &Value| check["ServiceID"] == "" || check["Status"] == "passing";
    let is_healthy = |entry: &&Value| entry["Checks"].as_array().into_iter().flatten().all(passes);

    Ok(entries.as_array().into_iter().flatten().filter(is_healthy).count())
}

pub fn a_task_keeps_the_definition_that_started_it(stage: &mut Stage) -> Result<()> {
    stage.system.apply(&tasks(REGISTERED, 0..2, Ready));
    stage.start_reader(1)?;
    stage.serves(REGISTERED, 0..2)?;
    let before = stage.rows()?;

    stage.next_step()?.begin_stuck_deployment(REGISTERED);

    // A new reader sees only the new definition. The other service shows when it has written what it has read.
    stage.step_unobserved(|system| system.apply(&tasks("other", 5..6, Ready)))?;
    stage.serves("other", 5..6)?;

    stage.next_step()?.apply(&tasks("other", 5..6, Stopped));
    eventually("the same rows as before", || stage.has_rows(&before))
}

pub fn two_things_with_one_name_are_reported(stage: &mut Stage) -> Result<()> {
    // Names that are written out are meant to be equal.
    let [one, other, service] = stage.system.alike().unwrap_or(["api"; 3]);
    stage.system.apply(&[tasks(one, 0..1, Ready), tasks(other, 1..2, Ready)].concat());
    stage.start_reader(1)?;
    stage.serves(service, 0..2)?;

    let names_both = |line: &str| [one, other, "this one name"].iter().all(|it| line.contains(it));
    for command in [&["sources"][..], &["doctor"], &["why", service]] {
        eventually(command[0], || {
            let ran = stage.reader().cli().run(command)?;
            ensure!(ran.out.lines().any(names_both) == (one != other), "{ran:?}");
            Ok(())
        })?;
    }

    stage.next_step()?.apply(&tasks(other, 1..2, Stopped));
    stage.serves(service, 0..1)?;
    stage.report(|report| report["Complaints"] == json!([])).map(drop)
}
