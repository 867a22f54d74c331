//! Random sets of apps and random changes, with the real HAProxy.

use super::*;
use blackbox::edge::CONFIG;
use blackbox::rng::Rng;
use blackbox::server::Process;
use std::collections::BTreeSet;
use testkit::scheduled;

/// The ports of a second HAProxy are so much higher.
const FRESH: u16 = 10_000;

/// Each bad app comes together with new apps and with a move of all tasks, at any place among them.
fn a_bad_app_costs_only_itself(is_sink: bool, seed: u64) -> Result<()> {
    let (site, _router) = start(is_sink)?;
    let mut rng = Rng::new(seed);
    for (round, labels) in sets("bad").iter().enumerate() {
        let goods = Vec::from_iter(Good::all().into_iter().filter(|_| rng.below(3) > 0));
        let id = format!("/{}{round}", char::from(b'a' + rng.below(26) as u8));
        let (label, _) = labels.as_object().and_then(|it| it.iter().next()).context("a label")?;
        for (task, bad) in [(TASKS, Some(app(&id, 9999, labels, &[TASKS + 2]))), (TASKS + 1, None)]
        {
            deploy(
                &site,
                &Vec::from_iter(goods.iter().map(|it| it.app(&[task])).chain(bad.clone())),
            );
            let is_named = |it: &str| it.contains(&format!("HAPROXY_0_{label}"));
            diagnostics(&id, |it| if bad.is_some() { is_named(it) } else { it.is_empty() })
                .with_context(|| labels.to_string())?;
            goods
                .iter()
                .try_for_each(|it| it.answers(task))
                .with_context(|| format!("seed {seed}, beside {labels}"))?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn at_the_sink_all_good_apps_answer_beside_any_bad_one() -> Result<()> {
    on_own_machine(&["haproxy"], || a_bad_app_costs_only_itself(true, scheduled::seed(1)))
}

#[test]
#[ignore = "full tier: other programs"]
fn at_the_command_all_good_apps_answer_beside_any_bad_one() -> Result<()> {
    on_own_machine(&["haproxy"], || a_bad_app_costs_only_itself(false, scheduled::seed(2)))
}

/// Which tasks answer, and from where they are reached. With `by_path`, also which paths each gets.
fn behaviour(good: &Good, offset: u16, by_path: bool) -> Result<BTreeSet<String>> {
    let one = |number| {
        let response = good.request(offset, &format!("/{number}/x"))?;
        let is_kept = |line: &&str| {
            ["HTTP/", "task ", "set-cookie"].iter().any(|it| line.starts_with(it))
                || by_path && line.starts_with("GET")
        };
        Ok(String::from_iter(response.lines().filter(is_kept)))
    };
    (0..24).map(one).collect()
}

/// Starts a HAProxy with the sink's file, at other ports, and waits until it listens.
///
/// If it exits instead, the error has its output at once, so that the caller has time left for another attempt.
fn fresh(text: &str) -> Result<Process> {
    let moved = |line: &str| match line
        .rsplit_once(':')
        .map(|(start, port)| (start, port.parse::<u16>()))
    {
        Some((start, Ok(port))) if start.trim().starts_with("bind ") => {
            format!("{start}:{}\n", port + FRESH)
        }
        _ => format!("{line}\n"),
    };
    let launch =
        Launch::bare(&["-db", "-f"]).program(&blackbox::tools::find("haproxy").context("HAProxy")?);
    let file = launch.dir().join("fresh.cfg");
    std::fs::write(
        &file,
        String::from_iter(text.lines().filter(|it| !it.contains("stats socket")).map(moved)),
    )?;
    let mut haproxy = launch.args(&[file]).spawn()?;

    let exit = until("its start", FOLLOWED, || match haproxy.ended()? {
        Some(status) => Ok(Some(status)),
        None => request(9090 + FRESH, "any", "/").map(|_| None),
    });
    match exit.with_context(|| haproxy.output())? {
        Some(status) => {
            anyhow::bail!("the second HAProxy has ended with {status}: {}", haproxy.output())
        }
        None => Ok(haproxy),
    }
}

/// Every third round also changes the apps that need a reload, which would hide a difference in the others.
fn equals_its_file(runtime: &str, seed: u64) -> Result<()> {
    let site = Site::new(&[])?;
    let mut rng = Rng::new(seed);
    start_tasks()?;
    let edge = sink(&site, &format!("runtime = {runtime:?} haproxy_map = true"))?;
    let is_dynamic = runtime == "dynamic";
    let mut goods = Good::all();
    let mut apps = vec![Value::Null; Good::all().len()];
    goods.retain(|it| is_dynamic || it.1["name"] != "by-path");
    apps.truncate(goods.len());
    let mut worker = None;
    for round in 0..scheduled::size(2, 9) {
        let marker = format!("round{round}.example");
        goods[0].1["labels"] = json!({ "VHOST": marker });
        goods[0].1["host"] = json!(marker);
        for (good, app) in goods.iter().zip(&mut apps) {
            let needs_reload = ["two-lines", if is_dynamic { "sticky" } else { "ids" }]
                .iter()
                .any(|it| good.1["name"] == *it);
            if round % 3 == 0 || !needs_reload {
                *app = good.app(&Vec::from_iter(BTreeSet::from(
                    [(); 3].map(|()| TASKS + rng.below(8) as u16),
                )));
            }
        }
        deploy(&site, &apps);
        until("the behaviour of the file", FOLLOWED, || {
            ensure!(std::fs::read_to_string("/etc/haproxy/domain2backend.map")?.contains(&marker));
            edge.is_current()?;
            let _fresh = fresh(&std::fs::read_to_string(CONFIG)?)?;
            goods.iter().try_for_each(|good| {
                let [running, fresh] =
                    [0, FRESH].map(|offset| behaviour(good, offset, good.1["name"] == "by-path"));
                let running = running?;
                let fresh = fresh?;
                ensure!(
                    running == fresh,
                    "seed {seed}, round {round}, {}: {running:#?} {fresh:#?}",
                    good.1
                );
                Ok(())
            })
        })?;
        let before = worker.replace(edge.haproxy.worker()?);
        ensure!(
            round % 3 == 0 || before == worker,
            "round {round} needed a reload: {}",
            edge.status()?
        );
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn after_random_changes_haproxy_behaves_as_one_that_starts_with_its_file() -> Result<()> {
    on_own_machine(&["haproxy"], || equals_its_file("dynamic", scheduled::seed(3)))
}

#[test]
#[ignore = "full tier: other programs"]
fn with_spare_servers_too_haproxy_behaves_as_its_file() -> Result<()> {
    on_own_machine(&["haproxy"], || equals_its_file("slots", scheduled::seed(4)))
}
