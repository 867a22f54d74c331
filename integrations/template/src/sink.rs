//! Renders a template when something that it has read changes, and installs the text if it differs from the file.

use super::SinkContext;
use super::error::{Cause, UpdateError};
use super::install;
use super::pages::Pages;
use super::reading::{self, MAX_FETCHES, Reading, Reads, Stamp};
use super::settings::Options;
use super::shared::blocking;
use super::source::{self, Audience, Rendered, Source};
use algorithms::Backoff;
use algorithms::sync::lock;
use catalog::{Interest, View, Watch};
use gocompat::settings::Settings;
use rutter_core::{Applied, BoxFuture, Finding, Sink, SinkAccess};
use sinks::outside::{self, Follows, Outside};
use sinks::permissions::Permissions;
use sinks::{Metrics, Reload, Tools, Way};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};

/// How often the template's own files and its destination are looked at.
const FILE_POLL: Duration = Duration::from_secs(2);

/// How long a changed file must stay the same before it is read, so that it is complete.
const FILE_SETTLING: Duration = Duration::from_millis(200);

/// The time before a failure is retried. It doubles up to the second value.
const RETRY: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

struct TemplateSink {
    name: Arc<str>,
    options: Arc<Options>,
    shared: SinkContext,
    metrics: Metrics,
    pages: Arc<Pages>,
    /// `None` if it must be loaded.
    source: Option<Arc<Source>>,
    watches: Vec<Watch>,
    follows: Follows,
    files: BTreeMap<PathBuf, Stamp>,
    next_poll: Instant,
    /// The destination, while it is known to be current.
    output: Option<Output>,
    /// The time that the last text shows.
    shown_time: i64,
    /// When the first change that is not in the file was noticed.
    since: Option<Instant>,
    /// When it is rendered next, even without another change.
    due: Option<Instant>,
    /// Whether the next apply renders without a quiet period.
    is_due: bool,
    installed_at: Option<Instant>,
    retry: Backoff,
    diagnostics: Vec<Finding>,
}

/// A destination that is written again if somebody deletes it.
struct Output {
    file: PathBuf,
    next_poll: Instant,
}

pub fn open(name: &str, settings: &Settings, tools: &Tools) -> Box<dyn Sink> {
    let options = Arc::new(Options::read(settings).expect("the settings were checked"));
    let shared: SinkContext = tools.shared.get().cloned().unwrap_or_default();
    Box::new(TemplateSink {
        name: name.into(),
        pages: Arc::new(Pages::new(
            name,
            &options,
            &shared,
            tools.tokens.of_sink(settings),
            Outside::new(tools, settings),
        )),
        options,
        shared,
        metrics: tools.metrics.clone(),
        source: None,
        watches: Vec::new(),
        follows: Follows::new(Outside::new(tools, settings)),
        files: BTreeMap::new(),
        next_poll: Instant::now() + FILE_POLL,
        output: None,
        shown_time: reading::now(),
        since: None,
        due: None,
        is_due: true,
        installed_at: None,
        retry: RETRY,
        diagnostics: Vec::new(),
    })
}

/// Evaluates a function of the catalog, and on a client agent again with the rows that it lacked.
pub async fn with_rows(
    shared: &SinkContext,
    permissions: &Permissions,
    follows: &mut Follows,
    mut reading: Reading,
    function: impl Fn(&Reading) -> Rendered + Clone + Send + 'static,
) -> Rendered {
    let mut fetches = 0;
    reading.outside = follows.found();
    loop {
        let function = function.clone();
        let given = reading.clone();
        let permissions = permissions.clone();
        let render = move || with_permissions(&permissions, given, function);
        let mut rendered = blocking(&shared.renderings, render).await;
        if !rendered.reads.is_partial {
            follows.only(&rendered.reads.needs);
            return rendered;
        }
        reading.outside = follows.fetch(&rendered.reads.needs).await;
        fetches += 1;
        let fetched = match fetches < MAX_FETCHES {
            true => fetch(shared, rendered.reads.interests(&reading.view)).await,
            false => Err(format!("it still reads other rows after {MAX_FETCHES} requests")),
        };
        match fetched {
            Ok(view) => reading.view = view,
            Err(detail) => {
                rendered.text = Err(Finding::failure("rows cannot be fetched", detail).into());
                return rendered;
            }
        }
    }
}

/// Evaluates a function of the rows that the sink's token may read. It fails if one of its reads is denied.
fn with_permissions(
    permissions: &Permissions,
    mut reading: Reading,
    function: impl Fn(&Reading) -> Rendered,
) -> Rendered {
    let invalid_token = permissions.of_valid_token(&reading.view).err();
    let authorizer = permissions.authorizer(&reading.view);
    reading.view = permissions.visible(&reading.view, &authorizer);

    let mut rendered = function(&reading);
    if let Some(denied) = &rendered.reads.denied {
        let finding = invalid_token.unwrap_or_else(|| denied.finding(permissions));
        rendered.text = Err(finding.into());
    }

    rendered
}

async fn fetch(shared: &SinkContext, interests: Vec<Interest>) -> Result<Arc<View>, String> {
    let reader = shared.agent.reader.as_ref().ok_or("there is no catalog")?;
    outside::hold_all(reader, interests.into_iter()).await.map_err(|error| error.to_string())
}

impl Sink for TemplateSink {
    fn watches(&self) -> Vec<Watch> {
        self.watches.clone()
    }

    fn fetches_rows(&self) -> bool {
        true
    }

    fn begin(&mut self) -> BoxFuture<'_, Vec<Finding>> {
        Box::pin(async {
            let options = Arc::clone(&self.options);
            let recover =
                move || install::recover(&install::resolved(&options.destination), &options);
            blocking(&self.shared.installs, recover).await;
            self.load().await.err().map(Finding::from).into_iter().collect()
        })
    }

    fn apply<'a>(&'a mut self, view: &'a Arc<View>) -> BoxFuture<'a, Applied> {
        Box::pin(async {
            let now = Instant::now();
            let (quiet, longest) = self.options.wait;
            let since = *self.since.get_or_insert(now);
            let due = (now + quiet).min(since + longest);
            if !std::mem::take(&mut self.is_due) && due > now {
                self.due = Some(due);
            } else {
                self.due = None;
                self.update(view).await;
            }
            let is_complete = self.since.is_none() && lock(&self.pages.status).failure.is_none();
            Applied { is_complete, diagnostics: self.diagnostics.clone() }
        })
    }

    /// A command such as `nginx -s reload` only sends a signal, and the old workers accept requests a little longer.
    fn takes_effect_at(&self) -> Option<Instant> {
        Some(self.installed_at? + self.options.reload_delay)
    }

    fn permissions_changed(&mut self) {
        self.follows.restart();
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let due = self.due;
            let pages = Arc::clone(&self.pages);
            tokio::select! {
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                () = pages.requested.notified() => self.source = None,
                () = Self::file_changed(&self.shared, &self.files, &mut self.next_poll) => self.source = None,
                () = Self::output_deleted(&self.shared, &mut self.output) => {}
                () = self.follows.changed() => return,
            }
            self.is_due = true;
        })
    }

    fn access(&self) -> Arc<dyn SinkAccess> {
        Arc::<Pages>::clone(&self.pages)
    }
}

impl TemplateSink {
    async fn stamps(shared: &SinkContext, paths: Vec<PathBuf>) -> BTreeMap<PathBuf, Stamp> {
        let stamps =
            move || paths.into_iter().map(|path| (path.clone(), reading::stamp(&path))).collect();
        blocking(&shared.renderings, stamps).await
    }

    async fn file_changed(
        shared: &SinkContext,
        files: &BTreeMap<PathBuf, Stamp>,
        next_poll: &mut Instant,
    ) {
        while !files.is_empty() {
            sleep_until(*next_poll).await;
            let look = || Self::stamps(shared, files.keys().cloned().collect());
            let found = look().await;
            if found != *files {
                sleep(FILE_SETTLING).await;
                if found == look().await {
                    return;
                }
            }
            *next_poll = Instant::now() + FILE_POLL;
        }
        std::future::pending().await
    }

    async fn exists(shared: &SinkContext, file: PathBuf) -> bool {
        blocking(&shared.renderings, move || file.exists()).await
    }

    /// Waits until the destination is missing. An edit by hand stays until the next rendering.
    async fn output_deleted(shared: &SinkContext, output: &mut Option<Output>) {
        let Some(Output { file, next_poll }) = output else { return std::future::pending().await };

        loop {
            sleep_until(*next_poll).await;
            if !Self::exists(shared, file.clone()).await {
                debug!(file = %file.display(), "destination was deleted, writing it again");
                return;
            }
            *next_poll = Instant::now() + FILE_POLL;
        }
    }

    async fn load(&mut self) -> Result<Arc<Source>, UpdateError> {
        let file = source::file(&self.options).map(PathBuf::from);
        if let Some(source) = &self.source {
            return Ok(Arc::clone(source));
        }
        self.files = Self::stamps(&self.shared, file.into_iter().collect()).await;
        let options = Arc::clone(&self.options);
        let source = blocking(&self.shared.renderings, move || Source::load(&options)).await?;
        for note in source.notes() {
            warn!(sink = format!("template/{}", self.name), note, "template may differ");
        }
        lock(&self.pages.status).syntax = Some(source.syntax);
        Ok(Arc::clone(self.source.insert(Arc::new(source))))
    }

    /// Renders and installs, and records the result.
    async fn update(&mut self, view: &Arc<View>) {
        let done = self.bring_up_to_date(view).await;

        // A file that the `reload` command has moved away must not be written again and again.
        let file = self.options.destination.clone();
        let is_in_place =
            matches!(done, Ok(true)) && Self::exists(&self.shared, file.clone()).await;
        self.output = is_in_place.then(|| Output { file, next_poll: Instant::now() + FILE_POLL });

        let mut status = lock(&self.pages.status);
        match &done {
            Ok(true) => status.lists_only(&self.watches),
            // The file is still the previous one, which may list other services.
            _ => status.may_also_list(&self.watches),
        }

        match done {
            Ok(false) => return,
            Ok(true) => {
                status.failure = None;
                self.retry = RETRY;
            }
            Err(error) => {
                // Only a change of what it has read helps a template.
                if !matches!(error.cause, Cause::NotRendered | Cause::WaitsForKey) {
                    self.due = Some(Instant::now() + self.retry.step());
                }
                status.failure = Some(error);
            }
        }
        self.since = None;
        let warnings =
            status.warnings.iter().map(|(cause, detail)| Finding::bad_input(cause, detail.clone()));
        let failure = status.failure.clone().map(Finding::from);
        self.diagnostics =
            failure.into_iter().chain(warnings).chain(self.pages.unserved()).collect();
    }

    async fn render(&mut self, view: &Arc<View>) -> Result<(Vec<u8>, bool), UpdateError> {
        let source = self.load().await?;
        let reading = Reading::new(
            Arc::clone(view),
            &self.options,
            &self.shared.agent.identity,
            self.shown_time,
        );
        let Rendered { text, reads } = with_rows(
            &self.shared,
            &self.pages.permissions,
            &mut self.follows,
            reading,
            move |reading| source.render(reading, Audience::Log),
        )
        .await;
        let Reads { rows, mut files, has_time, warnings, .. } = reads;
        let watches = rows.iter().filter(|rows| !matches!(rows, Interest::Coordinates(_)));
        self.watches =
            watches.flat_map(Interest::watches).collect::<BTreeSet<_>>().into_iter().collect();
        files.extend(source::file(&self.options).and_then(|file| self.files.remove_entry(file)));
        self.files = files;
        lock(&self.pages.status).rendered(warnings);
        Ok((text?, has_time))
    }

    /// Returns whether the file is current; if not, it waits for the interval between reloads.
    async fn bring_up_to_date(&mut self, view: &Arc<View>) -> Result<bool, UpdateError> {
        // With the time of the last text, so that the clock alone changes no file.
        let (mut text, has_time) = self.render(view).await?;
        let options = Arc::clone(&self.options);
        let compared = text.clone();
        let (file, is_current) = blocking(&self.shared.renderings, move || {
            let file = install::resolved(&options.destination);
            let is_current = install::is_current(&file, &options, &compared);
            (file, is_current)
        })
        .await;
        self.shared.claim(&file, &self.name).map_err(|other| {
            Finding::failure(
                "another sink writes this file",
                format!("{} is the destination of {other:?}; give each its own", file.display()),
            )
        })?;
        let earliest = self.installed_at.map(|last| last + self.options.reload_interval);
        self.due = earliest.filter(|earliest| !is_current && *earliest > Instant::now());
        if is_current || self.due.is_some() {
            return Ok(is_current);
        }
        if has_time {
            self.shown_time = reading::now();
            text = self.render(view).await?.0;
        }
        self.install(file, text).await.map(|()| true)
    }

    async fn install(&mut self, file: PathBuf, text: Vec<u8>) -> Result<(), UpdateError> {
        // A check of all files of a program must not see one that another sink is trying.
        let name = match install::checks_in_place(&self.options) {
            true => self.options.check.expose().to_owned(),
            false => file.display().to_string(),
        };
        let guard = self.shared.exclusive(name).await;
        let options = Arc::clone(&self.options);
        let began = Instant::now();
        let done = blocking(&self.shared.installs, move || {
            (install::install(&file, &options, &text), guard).0
        })
        .await;
        let cause = done.as_ref().err().map(|error| error.cause);
        match cause {
            None => {
                self.metrics.reloaded(Reload::Done);
                self.metrics.applied(Way::Reload, self.since.unwrap_or(began).elapsed());
                info!(sink = format!("template/{}", self.name), "file replaced");
            }
            Some(Cause::Rejected) => self.metrics.rejected(),
            Some(_) => self.metrics.reloaded(Reload::Failed),
        }
        if matches!(cause, None | Some(Cause::NotReloaded)) {
            self.installed_at = Some(Instant::now());
        }
        lock(&self.pages.status).installed(done.is_ok(), began.elapsed());
        done
    }
}
