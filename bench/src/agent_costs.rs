//! What client agents and wrappers cost their machines: written bytes, CPU time, memory, and the time to report an exit.
//!
//! Each program has a secured cluster of its own, and all are measured at the same time or in turns. `RUTTER_TRIAL=1`
//! divides the sizes and the times by ten, to try the benchmark with builds that are not optimised.

mod balancer;
mod cluster;

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use testkit::process::is_running;
use testkit::wait::poll;

use crate::entrants::further_programs;
use crate::lookup::Resolver;
use crate::measure::{self, CpuClock, Spread};
use crate::process::{Server, program};
use balancer::Balancer;
use cluster::{Cluster, Node};

const BALANCED_INSTANCES: u32 = 25_000;
const ALL_INSTANCES: u32 = 100_000;
const SERVICES: u32 = 1_000;
const ON_A_NODE: u32 = 10;

/// One wrapper uses too little CPU time to be told from the noise of its agent.
const WRAPPERS: u32 = 50;
const EXITS: u32 = 60;

/// Longer than the periods in which an agent saves its cache and the kernel writes dirty blocks.
const MEASURED_SECONDS: u32 = 60;

/// Until the writes of a start have ended.
const SETTLING_SECONDS: u32 = 20;

const DAY_SECONDS: f64 = 86_400.0;

/// A program with its cluster.
struct Site {
    name: String,
    cluster: Cluster,
    /// An agent without wrappers, whose costs are subtracted.
    control: Node,
    /// The agent of a single wrapper.
    single: Node,
    /// The agent of many wrappers.
    crowded: Node,
}

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let own = PathBuf::from(program()?.get_program());

    let mut sites = Vec::new();
    for path in std::iter::once(own).chain(further_programs()) {
        // The nodes run in their own directories.
        let cluster = Cluster::init(std::path::absolute(&path)?.into())?;
        sites.push(Site {
            name: path.display().to_string(),
            control: cluster.join("control", "none", "")?,
            single: cluster.join("single", "job", "")?,
            crowded: cluster.join("crowded", "web", "")?,
            cluster,
        });
    }

    exits(&sites)?;
    idle_wrappers(&sites)?;
    load_balancers(&sites)?;
    explanations(&sites)
}

fn scaled(figure: u32) -> u32 {
    if std::env::var_os("RUTTER_TRIAL").is_some() { figure / 10 } else { figure }
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(scaled(count).into())
}

/// Prints a figure of each program, and how the first program's figure compares with it.
fn report(title: &str, sites: &[Site], figures: &[f64]) {
    println!("  {title}");

    println!("    {}: {:.3}", sites[0].name, figures[0]);
    for (site, figure) in sites.iter().zip(figures).skip(1) {
        println!(
            "    {}: {figure:.3}; the first program has × {:.3}",
            site.name,
            figures[0] / figure
        );
    }
}

/// From the death of a program until another agent's DNS omits it. The programs take turns.
fn exits(sites: &[Site]) -> Result<()> {
    let mut times = vec![Vec::new(); sites.len()];

    for _ in 0..scaled(EXITS) {
        for (site, times) in sites.iter().zip(&mut times) {
            let resolver = Resolver::of(&site.crowded.process)?;
            let wrapper = site.single.wrap("job")?;
            wait_for_addresses(&resolver, "job", 1).with_context(|| wrapper.log())?;
            let sleeper = child_named(&wrapper, "sleep")?.context("the program does not run")?;

            let began = Instant::now();
            kill(Pid::from_raw(sleeper.cast_signed()), Signal::SIGKILL)?;
            wait_for_addresses(&resolver, "job", 0)?;
            times.push(began.elapsed().as_secs_f64() * 1e3);

            // It has yet to deregister its instance.
            wait_for_end(&wrapper)?;
        }
    }

    let medians = Vec::from_iter(times.into_iter().map(|times| Spread::of(times).median));
    report("ms from a program's exit to DNS at another agent", sites, &medians);
    Ok(())
}

/// Waits until DNS has so many addresses for a service.
fn wait_for_addresses(resolver: &Resolver, name: &str, count: u32) -> Result<()> {
    poll("the addresses", Duration::from_secs(10), Duration::from_micros(500), || {
        Ok(resolver.addresses(name)? == count)
    })
    .with_context(|| format!("{name} does not get {count} addresses"))
}

/// The process id of a child with this name.
fn child_named(parent: &Server, name: &str) -> Result<Option<u32>> {
    let found =
        Command::new("pgrep").args(["-P", &parent.pid().to_string(), "-x", name]).output()?;
    Ok(String::from_utf8_lossy(&found.stdout).trim().parse().ok())
}

fn wait_for_end(wrapper: &Server) -> Result<()> {
    let has_ended = || Ok(!is_running(wrapper.pid()));

    poll("the end of a wrapper", Duration::from_secs(60), Duration::from_millis(5), has_ended)
}

/// The counters of a site's agents and wrappers, without what an agent costs anyway.
struct WrapperCosts {
    /// Of one wrapper and its agent.
    bytes: f64,
    /// Of all other wrappers and their agent.
    cpu_seconds: f64,
}

/// The running wrappers of a site.
struct Wrappers {
    single: Server,
    many: Vec<Server>,
}

impl Wrappers {
    fn start(site: &Site) -> Result<Wrappers> {
        let many =
            (0..scaled(WRAPPERS)).map(|_| site.crowded.wrap("web")).collect::<Result<_>>()?;

        Ok(Wrappers { single: site.single.wrap("job")?, many })
    }

    fn all(&self) -> impl Iterator<Item = &Server> {
        self.many.iter().chain([&self.single])
    }

    fn costs(&self, site: &Site) -> Result<WrapperCosts> {
        let control = site.control.process.pid();
        let crowd =
            Vec::from_iter(self.many.iter().chain([&site.crowded.process]).map(Server::pid));

        Ok(WrapperCosts {
            bytes: measure::written_bytes(site.single.process.pid())?
                + measure::written_bytes(self.single.pid())?
                - measure::written_bytes(control)?,
            cpu_seconds: CpuClock::with_workers(&crowd)?.seconds()?
                - measure::exact_seconds(control)?,
        })
    }
}

fn idle_wrappers(sites: &[Site]) -> Result<()> {
    let running = sites.iter().map(Wrappers::start).collect::<Result<Vec<_>>>()?;
    let costs = || -> Result<Vec<WrapperCosts>> {
        running.iter().zip(sites).map(|(wrappers, site)| wrappers.costs(site)).collect()
    };

    sleep(Duration::from_secs(SETTLING_SECONDS.into()));
    for site in sites {
        wait_for_addresses(&Resolver::of(&site.cluster.server.process)?, "web", 1)?;
    }
    let before = costs()?;
    sleep(seconds(MEASURED_SECONDS));
    let after = costs()?;

    let measured = seconds(MEASURED_SECONDS).as_secs_f64();
    let mut megabytes = Vec::new();
    let mut microseconds = Vec::new();
    for (before, after) in before.iter().zip(&after) {
        megabytes.push((after.bytes - before.bytes) / measured * DAY_SECONDS / 1e6);
        let of_all = (after.cpu_seconds - before.cpu_seconds) / measured * 1e6;
        microseconds.push(of_all / f64::from(scaled(WRAPPERS)));
    }

    report("MB a day that an idle wrapper adds", sites, &megabytes);
    report("µs of CPU a second for an idle wrapper and its agent's share", sites, &microseconds);

    // Killed wrappers would leave instances that change during the other measurements.
    for wrapper in running.iter().flat_map(Wrappers::all) {
        kill(Pid::from_raw(wrapper.pid().cast_signed()), Signal::SIGTERM)?;
    }
    running.iter().flat_map(Wrappers::all).try_for_each(wait_for_end)
}

fn node_of(number: u32) -> String {
    format!("host-{}", number / ON_A_NODE)
}

fn address_of(number: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(0x7f10_0001 + number)
}

/// HAProxy publishes all services but the first.
fn put_instance(number: u32, port: u16) -> Value {
    let name = format!("app-{}", number % SERVICES);
    let mut service = json!({
        "ID": format!("instance-{number}"),
        "Service": name,
        "Address": address_of(number).to_string(),
        "Port": port,
        "Tags": ["v1", "http"],
    });
    if !number.is_multiple_of(SERVICES) {
        service["Meta"] =
            json!({"HAPROXY_GROUP": "bench", "HAPROXY_0_VHOST": format!("{name}.example")});
    }

    json!({"Service": {"Verb": "set", "Node": node_of(number), "Service": service}})
}

/// Registers instances with their nodes, and a check for each.
fn fill(cluster: &Cluster, numbers: Range<u32>) -> Result<()> {
    cluster.transact(numbers.clone().step_by(ON_A_NODE as usize).map(|number| {
        json!({"Node": {"Verb": "set", "Node": {"Node": node_of(number), "Address": "127.0.0.1"}}})
    }))?;
    cluster.transact(numbers.clone().map(|number| put_instance(number, 8080)))?;

    cluster.transact(numbers.map(|number| {
        let check = json!({
            "Node": node_of(number),
            "CheckID": format!("service:instance-{number}"),
            "ServiceID": format!("instance-{number}"),
            "Name": "HTTP check",
            "Status": "passing",
            "Output": "HTTP GET http://127.16.0.1:8080/health: 200 OK Output: ok",
        });
        json!({"Check": {"Verb": "set", "Check": check}})
    }))
}

fn load_balancers(sites: &[Site]) -> Result<()> {
    let mut balancers = Vec::new();
    for site in sites {
        fill(&site.cluster, 0..scaled(BALANCED_INSTANCES))?;
        balancers.push(Balancer::join(&site.cluster)?);
    }
    let written = || -> Result<Vec<f64>> {
        balancers.iter().map(|it| measure::written_bytes(it.node.process.pid())).collect()
    };
    sleep(Duration::from_secs(SETTLING_SECONDS.into()));

    // A moved instance must accept connections, or the sink would wait for it.
    let mut listeners = Vec::new();
    for (number, kind) in [(0, "an unpublished"), (1, "a published")] {
        let before = written()?;
        let began = Instant::now();
        for second in 1..=scaled(MEASURED_SECONDS) {
            let listener = TcpListener::bind((address_of(number), 0))?;
            let moved = put_instance(number, listener.local_addr()?.port());
            listeners.push(listener);

            for site in sites {
                site.cluster.transact(std::iter::once(moved.clone()))?;
            }
            sleep(Duration::from_secs(second.into()).saturating_sub(began.elapsed()));
        }

        let days = began.elapsed().as_secs_f64() / DAY_SECONDS;
        let gigabytes =
            written()?.into_iter().zip(before).map(|(now, then)| (now - then) / days / 1e9);
        let title =
            format!("GB a day at a load balancer's agent, if {kind} instance changes each second");
        report(&title, sites, &Vec::from_iter(gigabytes));
    }

    balancers.iter().zip(sites).try_for_each(|(balancer, site)| balancer.settle(&site.cluster))
}

fn explanations(sites: &[Site]) -> Result<()> {
    let mut idle = Vec::new();
    let mut peaks = Vec::new();
    let mut kept = Vec::new();

    for site in sites {
        fill(&site.cluster, scaled(BALANCED_INSTANCES)..scaled(ALL_INSTANCES))?;
        let agent = site.control.process.pid();
        measure::forget_peak(agent)?;
        idle.push(measure::resident_bytes(agent)? / 1e6);

        site.control.output(&["why", &format!("-token={}", site.cluster.token), "app-7"])?;
        // An agent saves what it has fetched a moment later.
        sleep(Duration::from_secs(3));
        peaks.push(measure::peak_bytes(agent)? / 1e6);
        kept.push(measure::anonymous_bytes(agent)? / 1e6);
    }

    report("MB of an idle agent, with the pages of files", sites, &idle);
    report("peak MB of that agent for `why`", sites, &peaks);
    report("MB of that agent afterwards, without the pages of files", sites, &kept);
    Ok(())
}
