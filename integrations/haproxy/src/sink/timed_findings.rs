//! The findings that depend on the clock or the machine, and so appear without any change of the catalog.

use crate::process::Process;
use crate::process::validity::CertificateProblem;
use crate::settings::Options;
use catalog::InstanceKey;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::app::{App, Variant};
use marathon_lb::routes::Routed;
use model::Text;
use rutter_core::Finding;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// How often certificates and the program are looked at.
const INTERVAL: Duration = Duration::from_secs(5);

/// How long the labels of an app's tasks may differ without a new or ended task. A rollout is quicker.
const LASTING: Duration = Duration::from_secs(30);

const DIFFERENT_LABELS: &str = "instances have different labels";

/// The most labels that a finding names.
const MAX_NAMED: usize = 5;

/// What is wrong with HAProxy's program, its old workers and its certificates.
pub struct Inspection {
    found: Found,
    next: Instant,
    running: Option<JoinHandle<Found>>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Found {
    version: Option<Finding>,
    old_workers: Option<Finding>,
    certificates: Vec<CertificateProblem>,
}

impl Inspection {
    pub fn new() -> Inspection {
        Inspection { found: Found::default(), next: Instant::now(), running: None }
    }

    /// Looks again at once, because HAProxy has other certificates and workers now.
    pub fn repeat(&mut self) {
        self.next = Instant::now();
        self.running = None;
    }

    /// Resolves when the diagnostics have changed. Can be dropped at any time.
    pub async fn changed(&mut self, process: &Process) {
        loop {
            sleep_until(self.next).await;

            let process = process.clone();
            let look = move || Found {
                version: process.version_finding(),
                old_workers: process.limit_old_workers(),
                certificates: process.certificate_problems(),
            };
            let ended = self.running.get_or_insert_with(|| tokio::task::spawn_blocking(look)).await;
            self.running = None;
            self.next = Instant::now() + INTERVAL;

            if let Ok(found) = ended
                && found != self.found
            {
                self.found = found;
                return;
            }
        }
    }

    /// A certificate from a label is reported for each service that serves it, so that its owner learns of it.
    pub fn diagnostics(&self, routed: &Routed, options: &Options) -> Vec<EdgeDiagnostic> {
        let of_process = self.found.version.iter().chain(&self.found.old_workers);
        let mut diagnostics = Vec::from_iter(of_process.cloned().map(EdgeDiagnostic::from));

        for CertificateProblem { certificate, finding } in &self.found.certificates {
            let users = routed
                .routes
                .iter()
                .filter(|route| route.certificate.as_ref() == Some(certificate));
            if options.router.ssl_certs.contains(certificate) || users.clone().next().is_none() {
                diagnostics.push(finding.clone().into());
                continue;
            }

            let serving = users.filter(|route| !route.is_vacant);
            diagnostics.extend(
                serving.map(|route| EdgeDiagnostic::about(route.app_name(), finding.clone())),
            );
        }

        diagnostics.dedup();
        diagnostics
    }
}

/// The apps whose tasks declare different labels.
#[derive(Default)]
pub struct Disagreements(BTreeMap<Text, Disagreement>);

struct Disagreement {
    /// How many tasks each set of labels has. A rollout keeps changing these numbers.
    sizes: Vec<usize>,
    /// When the difference counts as lasting; `None` once it does.
    lasting_at: Option<Instant>,
}

impl Disagreements {
    /// Follows the apps, and returns a diagnostic for each lasting difference.
    pub fn update<'a>(
        &mut self,
        apps: impl Iterator<Item = &'a App>,
        now: Instant,
    ) -> Vec<EdgeDiagnostic> {
        let mut before = std::mem::take(&mut self.0);
        let mut diagnostics = Vec::new();

        for app in apps.filter(|app| app.has_disagreement()) {
            let of_variants = app.variants.iter().map(|variant| variant.instances.len());
            let sizes: Vec<usize> = of_variants.chain([app.tasks.len()]).collect();

            let lasting_at = match before.remove(&app.id) {
                Some(known) if known.lasting_at.is_none() || known.sizes == sizes => {
                    known.lasting_at.filter(|at| *at > now)
                }
                _ => Some(now + LASTING),
            };

            if lasting_at.is_none() {
                diagnostics.extend(app.variants.first().map(|variant| difference(app, variant)));
                diagnostics.extend(app.unlabelled.as_ref().map(|instance| omission(app, instance)));
            }
            self.0.insert(app.id.clone(), Disagreement { sizes, lasting_at });
        }
        diagnostics
    }

    /// When the next difference becomes a lasting one.
    pub fn next(&self) -> Option<Instant> {
        self.0.values().filter_map(|disagreement| disagreement.lasting_at).min()
    }
}

fn omission(app: &App, instance: &InstanceKey) -> EdgeDiagnostic {
    let message = format_args!(
        "the instance {}@{} gets no traffic, because it lacks the labels of the others",
        instance.id.as_str().escape_debug(),
        instance.node.as_str().escape_debug(),
    );

    EdgeDiagnostic::of_app(&app.id, DIFFERENT_LABELS, message)
}

/// Names the labels in which a variant differs, and one of its tasks. Values can be passwords, and are left out.
fn difference(app: &App, variant: &Variant) -> EdgeDiagnostic {
    let own = &app.definition.labels;
    let other = &variant.definition.labels;

    let mut names: Vec<&str> =
        own.into_iter().chain(other).map(|(name, _)| name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names.retain(|name| own.get(name) != other.get(name));
    names.truncate(MAX_NAMED);

    let subject = if names.is_empty() { "its ports".to_owned() } else { names.join(", ") };
    let instance = &variant.instances[0];
    let message = format_args!(
        "the instance {}@{} differs from others in {}; every host and port that they declare is served, but start all \
         instances with the same labels",
        instance.id.as_str().escape_debug(),
        instance.node.as_str().escape_debug(),
        subject.escape_debug(),
    );
    EdgeDiagnostic::of_app(&app.id, DIFFERENT_LABELS, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use doubles::rows;
    use marathon_lb::app::Definition;
    use std::sync::Arc;

    fn app(different: usize) -> App {
        let labels = [("HAPROXY_0_VHOST".into(), "secret.example".into())].into_iter().collect();
        let variant = Variant {
            definition: Arc::new(Definition { labels, ..Definition::default() }),
            instances: vec![rows::key("n", "new"); different],
        };

        let variants = Vec::from_iter((different > 0).then_some(variant));
        App { id: "web".into(), variants, ..App::default() }
    }

    #[test]
    fn a_difference_is_reported_from_when_the_rollout_stalls_until_it_ends() {
        let start = Instant::now();
        let mut disagreements = Disagreements::default();

        for (second, different, is_reported) in [
            (0, 1, false),
            (20, 2, false),
            (49, 2, false),
            (50, 2, true),
            (51, 3, true),
            (52, 0, false),
            (53, 1, false),
        ] {
            let now = start + Duration::from_secs(second);
            let found = disagreements.update([&app(different)].into_iter(), now);

            assert_eq!(!found.is_empty(), is_reported, "second {second}");
        }
    }

    #[test]
    fn the_finding_names_the_instance_and_the_label_but_no_value() {
        let app = app(1);
        let detail = difference(&app, &app.variants[0]).detail.clone();

        assert!(detail.contains("new@n differs from others in HAPROXY_0_VHOST;"), "{detail}");
        assert!(!detail.contains("secret"), "{detail}");
    }
}
