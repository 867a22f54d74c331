//! Decides which templates are in use: those on disk, or else the last ones that HAProxy has run with (decision 0040).
//!
//! The last good templates are saved beside the configuration file, so that they also outlive a reboot.

use super::Block;
use super::build::Inputs;
use crate::process::Process;
use crate::refusals;
use crate::settings::{self, Options};
use marathon_lb::templates::faults::{self, TemplateFault};
use marathon_lb::templates::{self, Directory, Texts};
use rutter_core::Finding;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use tokio::task::JoinHandle;
use tokio::time::sleep_until;
use tracing::{debug, warn};

/// The extension of the file with the last good templates.
const SAVED: &str = "templates";

/// The options of the sink, with the templates that it uses.
pub struct Keeper {
    block: Block,
    process: Process,
    /// The options as they were read last.
    read: Reading,
    /// The templates that HAProxy has run with last; `None` if it has never run.
    proven: Option<Texts>,
    /// Why HAProxy rejects the templates that were read.
    rejection: Option<TemplateFault>,
    /// The options in use.
    options: Arc<Options>,
    /// See [`Inputs::fallback`].
    fallback: Option<Arc<Options>>,
    next_review: Instant,
    review: Option<JoinHandle<Review>>,
}

/// The options with the templates on disk, of which those that cannot be read or parsed are replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Reading {
    options: Options,
    findings: Vec<Finding>,
}

/// The result of looking at templates that had a mistake.
struct Review {
    is_over: bool,
    next: Instant,
}

impl Keeper {
    /// Reads the templates, and those that an earlier agent has saved.
    pub fn new(block: Block, process: Process) -> Keeper {
        let saved = std::fs::read(process.beside_config(SAVED)).ok();
        let proven: Option<Texts> = saved.and_then(|text| serde_json::from_slice(&text).ok());
        let read = Reading::new(&block, &process, proven.as_ref());

        let mut keeper = Keeper {
            block,
            process,
            options: Arc::default(),
            read,
            proven,
            rejection: None,
            fallback: None,
            next_review: refusals::next_review(Instant::now()),
            review: None,
        };
        keeper.choose();
        keeper
    }

    pub fn options(&self) -> &Arc<Options> {
        &self.options
    }

    /// See [`Inputs::fallback`].
    pub fn fallback(&self) -> Option<Arc<Options>> {
        self.fallback.clone()
    }

    /// Reads the templates again, and gives them a chance.
    pub fn read_again(&mut self) {
        self.read = Reading::new(&self.block, &self.process, self.proven.as_ref());
        self.rejection = None;
        self.review = None;
        self.choose();
    }

    /// Goes back to the last good templates, if `tried` are still those that were read.
    pub fn reject(&mut self, tried: &Options, fault: TemplateFault) {
        if tried.router.templates != self.read.options.router.templates {
            debug!(sink = self.block.name, "templates were replaced while HAProxy rejected them");
            return;
        }

        if self.rejection.replace(fault).is_none() {
            self.next_review = refusals::next_review(Instant::now());
        }
        self.choose();
    }

    /// Notes that HAProxy runs with the templates of these options.
    pub fn prove(&mut self, loaded: &Options) {
        if self.proven.as_ref() == Some(&loaded.router.templates) {
            return;
        }
        if loaded.router.templates == self.read.options.router.templates {
            self.rejection = None;
        }

        let path = self.process.beside_config(SAVED);
        let text =
            serde_json::to_vec(&loaded.router.templates).expect("texts can be written as JSON");
        if let Err(error) = os::files::replace(&path, text) {
            warn!(file = %path.display(), %error, "the last good templates are not saved");
        }

        self.proven = Some(loaded.router.templates.clone());
        self.choose();
    }

    /// What is wrong with the templates on disk.
    pub fn findings(&self) -> Vec<Finding> {
        let outcome = if self.options.router.templates == self.read.options.router.templates {
            "only instances are updated until this is corrected"
        } else {
            "the last good templates stay in use"
        };
        let rejection = self.rejection.iter().map(|fault| fault.finding(outcome));

        self.read.findings.iter().cloned().chain(rejection).collect()
    }

    /// Resolves when a mistake may be over, so that the templates should be read again. Can be dropped at any time.
    ///
    /// Nobody has to ask for this, because the port for that request may be among the things that do not work.
    pub async fn corrected(&mut self, inputs: Option<&Inputs>) {
        while self.rejection.is_some() || !self.read.findings.is_empty() {
            sleep_until(self.next_review.into()).await;
            if self.review.is_none() {
                self.review = Some(self.start_review(inputs.cloned()));
            }

            let ended = self.review.as_mut().expect("it was just started").await;
            self.review = None;
            let Ok(Review { is_over, next }) = ended else { break };

            self.next_review = next;
            if is_over {
                return;
            }
        }
        std::future::pending().await
    }

    fn start_review(&self, inputs: Option<Inputs>) -> JoinHandle<Review> {
        let block = self.block.clone();
        let process = self.process.clone();
        let proven = self.proven.clone();
        let before = self.read.clone();
        let inputs = if self.rejection.is_some() { inputs } else { None };

        tokio::task::spawn_blocking(move || {
            let began = Instant::now();
            let now = Reading::new(&block, &process, proven.as_ref());
            let has_changed = now.options.router.templates != before.options.router.templates
                || now.findings != before.findings;

            // The same text can work now, for example because a file that it names exists.
            let works = |inputs: Inputs| {
                let built = Inputs { options: Arc::new(now.options), ..inputs }.build();
                built.template_fault.is_none() && process.accepts((*built.configuration).clone())
            };
            Review {
                is_over: has_changed || inputs.is_some_and(works),
                next: refusals::next_review(began),
            }
        })
    }

    fn choose(&mut self) {
        let read = &self.read.options;
        let proven = read.with_templates(self.proven.clone().unwrap_or_default());

        let goes_back = self.rejection.is_some() && self.proven.is_some();
        let chosen = if goes_back { &proven } else { read };

        // An unchanged pointer tells the sink that it can reuse its last build.
        if *self.options != *chosen {
            self.options = Arc::new(chosen.clone());
        }
        self.fallback =
            (chosen.router.templates != proven.router.templates).then(|| Arc::new(proven));
    }
}

impl Reading {
    fn new(block: &Block, process: &Process, proven: Option<&Texts>) -> Reading {
        let directory = match block.settings.text(&settings::TEMPLATES) {
            "" => Directory::default(),
            path => Directory::read(Path::new(path)),
        };
        let mut options = block.options(process, directory.files);

        let mut findings = Vec::new();
        let mut unusable = Vec::new();
        let outcome = "its last good version stays in use";

        for (name, fault) in faults::unparsable(&options.router) {
            let is_template = templates::find(&name).is_some();
            findings.push(fault.finding(if is_template { outcome } else { "it is ignored" }));
            unusable.push(name);
        }

        for (path, error) in directory.unreadable {
            let detail = format!("{}: {error}; {outcome}", path.display());
            findings.push(Finding::failure(templates::CAUSE, detail));

            let lost = proven.into_iter().flat_map(Texts::keys).filter(|name| {
                let is_whole_directory =
                    path == Path::new(block.settings.text(&settings::TEMPLATES));
                let is_inside = is_whole_directory || path.ends_with(format!("HAPROXY_{name}"));
                is_inside && !options.router.templates.contains_key(*name)
            });
            unusable.extend(lost.cloned());
        }

        for name in unusable {
            match proven.and_then(|proven| proven.get(&name)) {
                Some(text) => options.router.templates.insert(name, text.clone()),
                None => options.router.templates.remove(&name),
            };
        }
        Reading { options, findings }
    }
}
