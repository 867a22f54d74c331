//! The pages of a template's sink, from which the APIs of nixy and bamboo are served.
//!
//! | page | has |
//! |---|---|
//! | `status` | the syntax, the counts of renderings and of replaced files, the address of the API |
//! | `reload` | loads and renders the template now |
//! | `data` | the dot of a template of nixy or bamboo |
//! | `services` | bamboo's services |
//! | `health`, `metrics` | nixy's |

use super::error::{Cause, UpdateError};
use super::marathon::{bamboo, nixy};
use super::reading::{self, Reading};
use super::settings::{Options, Syntax};
use super::source::Rendered;
use super::{SinkContext, sink};
use algorithms::sync::lock;
use catalog::{InstanceKey, Watch};
use gocompat::template::{Dialect, JsonStyle, Value, time};
use rutter_core::{BoxFuture, Finding, ListedServices, Page, SinkAccess};
use serde_json::json;
use sinks::outside::{Follows, Outside};
use sinks::permissions::Permissions;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

/// The most apps that are reported because of their labels.
const MAX_WARNINGS: usize = 100;

/// nixy's buckets for the duration of a reload, in seconds.
const BUCKETS: [f64; 10] = [0.05, 0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6];

pub struct Pages {
    options: Arc<Options>,
    shared: SinkContext,
    pub permissions: Permissions,
    outside: Outside,
    /// Where its API is served.
    address: Option<SocketAddr>,
    pub status: Mutex<Status>,
    /// Notified when a client requests a rendering.
    pub requested: Notify,
}

/// What the sink has done.
#[derive(Default)]
pub struct Status {
    pub syntax: Option<Syntax>,
    pub failure: Option<UpdateError>,
    pub warnings: Vec<(&'static str, String)>,
    /// `None` until the first attempt to render. The file may be from an earlier start then.
    listed: Option<ListedServices>,
    warned: BTreeMap<&'static str, u64>,
    renderings: u64,
    rendered_at: i64,
    installs: u64,
    installed_at: i64,
    failures: u64,
    seconds: f64,
    buckets: [u64; BUCKETS.len()],
}

impl Status {
    /// Notes that the file was rendered from these keys.
    pub fn lists_only(&mut self, watches: &[Watch]) {
        self.listed = None;
        self.may_also_list(watches);
    }

    /// Notes that the next file will be rendered from these keys.
    pub fn may_also_list(&mut self, watches: &[Watch]) {
        self.listed.get_or_insert_default().add(watches);
    }

    pub fn rendered(&mut self, warnings: BTreeSet<(&'static str, String)>) {
        self.renderings += 1;
        self.rendered_at = reading::now();
        warnings.iter().for_each(|(cause, _)| *self.warned.entry(cause).or_default() += 1);
        self.warnings = warnings.into_iter().take(MAX_WARNINGS).collect();
    }

    pub fn installed(&mut self, has_succeeded: bool, took: Duration) {
        if !has_succeeded {
            self.failures += 1;
            return;
        }
        self.installs += 1;
        self.installed_at = reading::now();
        self.seconds += took.as_secs_f64();
        for (count, bound) in self.buckets.iter_mut().zip(BUCKETS) {
            *count += u64::from(took.as_secs_f64() <= bound);
        }
    }

    fn metrics(&self) -> String {
        let warned = |cause| self.warned.get(cause).copied().unwrap_or(0);
        let counters = [
            ("reloads_failed", self.failures),
            ("reloads_successful", self.installs),
            ("invalid_subdomain_label_warnings", warned(nixy::INVALID)),
            ("duplicate_subdomain_label_warnings", warned(nixy::DUPLICATE)),
        ];
        let mut text = counters
            .map(|(name, count)| format!("# TYPE nixy_{name} counter\nnixy_{name} {count}\n"))
            .concat();
        let name = "nixy_reload_duration";
        let Status { installs, seconds, .. } = self;
        text += &format!("# TYPE {name} histogram\n");
        for (count, bound) in self.buckets.iter().zip(BUCKETS) {
            text += &format!("{name}_bucket{{le=\"{bound}\"}} {count}\n");
        }
        text + &format!(
            "{name}_bucket{{le=\"+Inf\"}} {installs}\n{name}_sum {seconds}\n{name}_count {installs}\n"
        )
    }
}

impl Pages {
    pub fn new(
        name: &str,
        options: &Arc<Options>,
        shared: &SinkContext,
        permissions: Permissions,
        outside: Outside,
    ) -> Pages {
        let mut apis = shared.agent.apis.iter();
        let api = apis.find(|(api, _)| {
            api.sink == name && Some((api.dialect, api.address)) == options.listen
        });
        let options = Arc::clone(options);
        let shared = shared.clone();
        let address = api.map(|(_, bound)| *bound);
        Pages {
            options,
            shared,
            permissions,
            outside,
            address,
            status: Mutex::default(),
            requested: Notify::new(),
        }
    }

    /// The diagnostic if its API was configured after the start.
    pub fn unserved(&self) -> Option<Finding> {
        if self.address.is_some() {
            return None;
        }

        let (_, address) = self.options.listen?;
        Some(Finding::failure(
            "API is not served",
            format!("restart the agent to listen at {address}"),
        ))
    }

    fn summary(&self) -> api::TemplateStatus {
        let status = lock(&self.status);

        api::TemplateStatus {
            destination: self.options.destination.display().to_string(),
            syntax: status.syntax.map(|syntax| syntax.name().to_owned()),
            renderings: status.renderings,
            replaced: status.installs,
            failed: status.failures,
            listen: self.address.map(|address| address.to_string()),
        }
    }

    fn health(&self) -> serde_json::Value {
        let part = |failure: Option<&Finding>| {
            let message =
                failure.map_or("OK".to_owned(), |one| format!("{}: {}", one.cause, one.detail));
            json!({ "Healthy": failure.is_none(), "Message": message })
        };
        let sources = self.shared.agent.sources.iter().flat_map(|sources| sources.reports());
        let endpoints = sources.filter(|source| source.kind == "marathon").map(|source| {
            let failure = if source.is_failing { source.diagnostics.first() } else { None };
            let mut endpoint = part(failure);
            endpoint["Endpoint"] = format!("marathon/{}", source.name).into();
            endpoint
        });
        let endpoints: Vec<_> = endpoints.collect();

        let failure = lock(&self.status).failure.clone();
        let (of_template, of_config) = match failure {
            Some(error) if matches!(error.cause, Cause::NotLoaded | Cause::NotRendered) => {
                (Some(Finding::from(error)), None)
            }
            other => (None, other.map(Finding::from)),
        };
        json!({
            "Config": part(of_config.as_ref()),
            "Template": part(of_template.as_ref()),
            "Endpoints": endpoints,
        })
    }

    async fn json(
        &self,
        value: impl Fn(&Reading) -> Value + Clone + Send + 'static,
    ) -> Result<String, Finding> {
        let view =
            self.shared.agent.reader.as_ref().map(|reader| reader.view()).unwrap_or_default();
        let reading =
            Reading::new(view, &self.options, &self.shared.agent.identity, reading::now());
        let follows = &mut Follows::new(self.outside.clone());
        let rendered =
            sink::with_rows(&self.shared, &self.permissions, follows, reading, move |reading| {
                let text = gocompat::template::json(
                    &value(reading),
                    JsonStyle { is_pretty: false, escapes_html: true },
                );
                let text = text.map(String::into_bytes).map_err(|error| UpdateError {
                    cause: Cause::Other("data is too large"),
                    detail: error.to_string(),
                });
                Rendered { text, reads: reading.finish() }
            });
        Ok(String::from_utf8_lossy(&rendered.await.text?).into_owned())
    }

    /// nixy's data, with the times of its last steps.
    async fn config(&self) -> Result<String, Finding> {
        let data = self.json(nixy::config).await?;
        let status = lock(&self.status);
        let [rendered, installed] = [status.rendered_at, status.installed_at]
            .map(|at| time::format(at, time::RFC_3339_NANO));
        let times = json!({
            "LastSync": rendered, "LastConfigRendered": rendered, "LastConfigValid": installed, "LastNginxReload": installed,
        });
        Ok(format!("{{\"LastUpdates\":{times},{}", &data[1..]))
    }
}

impl SinkAccess for Pages {
    /// The connections of the program that reads the file are not known.
    fn connections(&self, _: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Finding>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn listed_services(&self) -> ListedServices {
        lock(&self.status).listed.clone().unwrap_or(ListedServices::Any)
    }

    fn keys_of_page(&self, page: &str) -> Option<&'static str> {
        let syntax = self.options.syntax.or(lock(&self.status).syntax);
        matches!((page, syntax), ("data" | "services", Some(Syntax::Go(Dialect::Bamboo))))
            .then_some(bamboo::PREFIX)
    }

    fn page<'a>(&'a self, page: &'a str) -> BoxFuture<'a, Option<Result<Page, Finding>>> {
        Box::pin(async move {
            let syntax = self.options.syntax.or(lock(&self.status).syntax);
            Some(match (page, syntax) {
                ("status", _) => Ok(Page::Json(json!(self.summary()).to_string())),
                ("health", _) => Ok(Page::Json(format!("{:#}", self.health()))),
                ("metrics", _) => Ok(Page::Text(lock(&self.status).metrics())),
                ("reload", _) => {
                    self.requested.notify_one();
                    Ok(Page::Text("queued\n".to_owned()))
                }
                ("data", Some(Syntax::Go(Dialect::Nixy))) => self.config().await.map(Page::Json),
                ("data", Some(Syntax::Go(Dialect::Bamboo))) => {
                    self.json(bamboo::data).await.map(Page::Json)
                }
                ("services", Some(Syntax::Go(Dialect::Bamboo))) => {
                    self.json(bamboo::services).await.map(Page::Json)
                }
                _ => return None,
            })
        })
    }
}
