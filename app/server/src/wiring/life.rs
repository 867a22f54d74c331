//! The life of an agent's process: its runtime and sockets, the signals that it obeys, and the handover to its successor.

use super::ending::{Ending, Signals};
use super::restart::{self, Starter, release_sockets};
use super::{Running, start};
use crate::banner;
use crate::process::Process;
use crate::sockets::Sockets;
use crate::{identity, logs, pages, pid, sample, zones};
use agent::Return;
use config::{Config, Inputs, Loaded};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use supervisor::{Supervision, Task};
use tracing::{info, warn};

/// What to run.
pub struct Plan {
    /// The configuration.
    pub loaded: Loaded,
    /// The files and flags of the configuration, for reloads.
    pub inputs: Inputs,
    /// Whether to run the sample service and print commands to try.
    pub sample: bool,
    /// The name by which the program was invoked.
    pub invoked_as: String,
    /// The version of rutter that other members see.
    pub version: String,
}

/// How long an idle blocking thread is kept. Such a thread takes over other requests while one renders a large
/// response, and its memory is released when it ends.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(1);

/// How often free memory is returned to the system.
const TRIM_PERIOD: Duration = Duration::from_secs(5);

/// Runs an agent until a signal or a fatal error ends it.
pub fn run(plan: Plan) -> anyhow::Result<()> {
    let Plan { loaded, inputs, sample, invoked_as, version } = plan;

    // Until it is ready, this process alone holds the inherited sockets. So they close if it fails to start.
    let inherited = os::inheritance::take();
    if !inherited.is_empty() {
        release_sockets();
        restart::reap_inherited_children();
    }

    pages::keep_small();
    let supervision = Supervision::begin();
    let level = logs::start(&loaded.config, &invoked_as)?;
    for warning in &loaded.warnings {
        warn!(warning, "configuration");
    }
    for error in &loaded.config.errors {
        tracing::error!(error, "configuration");
    }
    let process = Arc::new(Process::new(inputs, &loaded, level, version));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads())
        .thread_keep_alive(THREAD_KEEP_ALIVE)
        .enable_all()
        .build()?;
    runtime.spawn(Task::reported("memory-trim").supervise(trim_memory()));

    let done = runtime.block_on(run_until_stopped(
        loaded,
        Arc::clone(&process),
        supervision,
        inherited,
        sample,
        invoked_as,
    ));
    runtime.shutdown_background();

    match done? {
        Some(Restart { starter, sockets }) => Err(process.successor.start(starter, &sockets)),
        None => Ok(()),
    }
}

async fn trim_memory() {
    loop {
        tokio::time::sleep(TRIM_PERIOD).await;
        os::trim_memory();
    }
}

/// The number of worker threads: one for each processor, and at least two, because one may be busy with a large
/// response.
fn threads() -> usize {
    std::thread::available_parallelism().map_or(2, usize::from).max(2)
}

/// What an agent that has ended passes on to the next program.
struct Restart {
    starter: Starter,
    sockets: Vec<OwnedFd>,
}

/// Returns `None` unless the agent is to restart.
async fn run_until_stopped(
    loaded: Loaded,
    process: Arc<Process>,
    supervision: Supervision,
    inherited: Vec<OwnedFd>,
    sample: bool,
    invoked_as: String,
) -> anyhow::Result<Option<Restart>> {
    let mut signals = Signals::listen()?;
    let mut config = loaded.config.clone();

    let comeback = if inherited.is_empty() { Return::AfterOutage } else { Return::Seamless };
    let mut handover = net::Handover::new(inherited);
    let sockets = Sockets::bind(&config, process.extensions.bridge(), &mut handover)?;
    let added = process.extensions.bind(&config.tls.dialects, &mut handover)?;
    let listeners = handover.finish();

    config.node_id = identity::node_id(&config)?;
    config.node.id = Some(config.node_id);
    process.extensions.add_names(&process.extensions.setup, &mut config.dns)?;
    process.zones.load(&config);
    config.dns.adopted = zones::adopted(&process, &process.zones.settings());
    process.load_tokens(&mut config)?;

    let running = tokio::select! {
        biased;
        failure = supervision.fatal() => return Err(failure.into()),
        running = start(&config, &loaded, sockets, added, comeback, &process) => running?,
        signal = signals.stop.next() => {
            info!(signal, "stopped before it was ready");
            process.manager.stopping();
            return Ok(None);
        }
    };

    let pid_file = pid::File::write(config.pid_file.as_deref())?;
    if config.auto_reload {
        let process = Arc::clone(&process);
        let files = loaded.files.clone();
        Task::reported("auto-reload").spawn(async move { process.follow_files(files).await });
    }
    banner::print(&config, &running.bound, &invoked_as);
    info!(http = ?running.bound.http, dns = ?running.bound.dns, "agent running");
    process.manager.store_sockets(&listeners);
    process.manager.ready();
    if sample {
        show_sample(&config, &running).await?;
    }

    let ended = running.wait_for_end(&config, &process, &mut signals, &supervision).await;
    drop(supervision);

    // Unless another process takes over, each port must close when its server stops.
    let ending = *ended.as_ref().unwrap_or(&Ending::Stop);
    let restart = if let Ending::Restart(starter) = ending {
        Some(Restart { starter, sockets: listeners })
    } else {
        drop(listeners);
        None
    };

    let keeps_its_id = ending == Ending::Restart(Starter::Itself);
    if !keeps_its_id {
        process.manager.stopping();
    }

    tokio::select! {
        () = running.end(ending, &process) => {}
        signal = signals.stop.next() => {
            warn!(signal, "the end was cut short");
            return ended.map(|_| None);
        }
    }

    if keeps_its_id {
        pid_file.keep();
    }
    ended.map(|_| restart)
}

async fn show_sample(config: &Config, running: &Running) -> anyhow::Result<()> {
    sample::start(&*running.agent.registrar(), &config.node.name).await?;
    let http = running.bound.http.first().copied();
    let dns = running.bound.dns.first().copied();
    tokio::spawn(sample::show(http, dns));
    Ok(())
}
