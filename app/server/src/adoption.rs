//! Adopts what clients had registered at the agent of Consul whose data directory this agent starts in.
//!
//! Those clients do not register again, because Consul keeps their registrations across a restart. Consul's files are only
//! read, so that its agent can return to them. They are adopted once, before the first client is served.

use consul_api::InputError;
use consul_api::agent_files::{self, Parsed, Report, StoredCheck};
use futures_util::future::join_all;
use model::{Author, Folded, Origin, Registration, Status};
use rutter_core::{ExistingChecks, FindingKind, RegisterError, Registrar, Reporter};
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};
use tracing::{info, warn};

/// The directory of rutter's own registrations. An agent that has it has started here before.
const OWN_STORE: &str = "agent";

/// This file exists from before the first registration is adopted until all are stored. An agent that is killed in
/// between begins again.
const UNFINISHED: &str = "adopting";

/// The most bytes of one of Consul's files. It accepts no request of that size.
const MAX_FILE: u64 = 4 << 20;

static LOSSES: Reporter = Reporter::immediate();

/// Ends the finding about lost registrations. Only the operator knows when they are replaced: a damaged file has no name.
pub fn acknowledge_losses() {
    LOSSES.clear();
}

fn report_loss() {
    let finding =
        FindingKind::NotAdopted.finding("some registrations of Consul's agent were not adopted");
    let remedy = "register again what that node's log names, and then run `rutter reload` there";

    LOSSES.set([finding.with_remedy(remedy)]);
}

/// The registrations of Consul's agent, while they are adopted.
pub struct Adoption {
    marker: PathBuf,
    /// The services, each with its checks.
    services: BTreeMap<Folded, Registration>,
    checks_of_node: Vec<StoredCheck>,
    /// The checks that clients have added to services of the configuration, such as those for maintenance.
    checks_of_definitions: Vec<StoredCheck>,
    reports: Vec<Report>,
    /// Whether the disk has refused a registration.
    is_incomplete: bool,
}

impl Adoption {
    /// Reads Consul's files, if there are any to adopt. It must be called before the agent creates its store.
    pub fn begin(data: &Path) -> Option<Adoption> {
        let marker = data.join(UNFINISHED);
        let has_started = data.join(OWN_STORE).exists() && !marker.exists();
        if has_started || !["services", "checks"].iter().any(|name| data.join(name).is_dir()) {
            return None;
        }
        if let Err(error) = os::files::replace(&marker, "") {
            warn!(file = %marker.display(), %error, "an interrupted adoption cannot be repeated");
        }

        let services = read_all(&data.join("services"), agent_files::service);
        let mut adoption = Adoption {
            marker,
            services: services.into_iter().map(|it| (it.instance.id.fold(), it)).collect(),
            checks_of_node: Vec::new(),
            checks_of_definitions: Vec::new(),
            reports: read_all(&data.join("checks/state"), agent_files::report),
            is_incomplete: false,
        };

        for stored in read_all(&data.join("checks"), agent_files::check) {
            match adoption.services.get_mut(&stored.check.instance.fold()) {
                Some(service) => service.checks.push(stored.check),
                None if stored.check.instance.is_empty() => adoption.checks_of_node.push(stored),
                None => adoption.checks_of_definitions.push(stored),
            }
        }
        Some(adoption)
    }

    /// Registers what does not depend on the configuration's services, which are defined afterwards and so take
    /// precedence, as in Consul.
    ///
    /// A service is never served without its checks or its node's maintenance: the node's checks are first, and a service
    /// is accepted or refused together with its own.
    pub async fn register(&mut self, registrar: &Arc<dyn Registrar>) {
        let checks = std::mem::take(&mut self.checks_of_node);
        self.register_checks(registrar, checks).await;

        let services = std::mem::take(&mut self.services);
        let register = async |service: Registration| {
            let name = format!("service {:?}", service.instance.id.as_str());
            (name, registrar.register(service, ExistingChecks::Keep, author()).await)
        };
        for (name, result) in join_all(services.into_values().map(register)).await {
            self.note(&name, result);
        }
    }

    /// Registers the rest, once the configuration's services are defined.
    pub async fn finish(mut self, registrar: &Arc<dyn Registrar>) {
        let checks = std::mem::take(&mut self.checks_of_definitions);
        self.register_checks(registrar, checks).await;

        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let valid = self.reports.drain(..).filter(|report| report.expires > now);
        let observe = |Report { check, status, output, .. }| {
            registrar.observe(check.as_str().into(), Status::parse(&status), output)
        };
        // Consul also keeps the reports on checks that it no longer has, so a failure is no loss.
        let _without_check = join_all(valid.map(observe)).await;

        if !self.is_incomplete
            && let Err(error) = fs::remove_file(&self.marker)
            && error.kind() != ErrorKind::NotFound
        {
            warn!(file = %self.marker.display(), %error, "remove this file, or the next start adopts again");
        }
    }

    async fn register_checks(&mut self, registrar: &Arc<dyn Registrar>, checks: Vec<StoredCheck>) {
        let register = async |StoredCheck { check, token }| {
            let name = format!("check {:?}", check.id.as_str());
            (name, registrar.register_check(check, token, author()).await)
        };
        for (name, result) in join_all(checks.into_iter().map(register)).await {
            self.note(&name, result);
        }
    }

    fn note(&mut self, registration: &str, result: Result<(), RegisterError>) {
        match result {
            Ok(()) => info!(registration, "adopted from Consul's agent"),
            Err(error) => {
                self.is_incomplete |= matches!(error, RegisterError::Store(_));
                warn!(registration, %error, "not adopted from Consul's agent; register it again");
                report_loss();
            }
        }
    }
}

/// The author of what the agent registers by itself.
pub fn author() -> Author {
    Author { actor: "agent".into(), origin: Origin::Agent, ..Author::default() }
}

/// The contents of the files in a directory. Each that cannot be used is logged.
fn read_all<T>(directory: &Path, parse: fn(&[u8]) -> Result<Parsed<T>, InputError>) -> Vec<T> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
        Err(error) => {
            warn!(directory = %directory.display(), %error, "Consul's registrations cannot be read");
            report_loss();
            return Vec::new();
        }
    };

    let mut all = Vec::new();
    for path in entries.flatten().map(|entry| entry.path()) {
        // Consul writes a temporary file and renames it. One that is left was never acknowledged.
        if !path.is_file() || path.extension().is_some_and(|it| it == "tmp") {
            continue;
        }

        let file = path.display();
        let bytes = read(&path).map_err(|error| error.to_string());
        match bytes.and_then(|bytes| parse(&bytes).map_err(|error| error.to_string())) {
            Ok(Parsed { value, unknown_fields }) => {
                if !unknown_fields.is_empty() {
                    warn!(%file, ?unknown_fields, "fields of Consul's file have no effect");
                }
                all.push(value);
            }
            Err(error) => {
                warn!(%file, error, "Consul's file is damaged, and is not adopted");
                report_loss();
            }
        }
    }
    all
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(MAX_FILE).read_to_end(&mut bytes)?;
    Ok(bytes)
}
