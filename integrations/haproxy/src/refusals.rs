//! The definitions of apps that HAProxy refuses: how they are left out, and when they get another chance.

use super::configuration::{Backend, Configuration};
use super::plan::Plan;
use super::process::culprits::{Apps, Attempt, Baseline, Subject};
use super::render::render;
use super::settings::Options;
use super::sink::build::{Built, Inputs};
use algorithms::sync::lock;
use marathon_lb::route::LabelRoute;
use marathon_lb::routes::{Memory, Routed};
use marathon_lb::templates::Texts;
use marathon_lb::templates::faults::{self, TemplateFault};
use model::Text;
use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The time between two reviews: least, most. A verdict can depend on any file, port or name of the machine.
const PAUSE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));

/// Within those limits, the pause is so many times as long as the last review.
const PAUSE_FACTOR: u32 = 10;

/// A label whose value HAProxy may reject, and how a route is without it.
type Removal = (&'static str, fn(&mut LabelRoute));

const VALUES: [Removal; 12] = [
    ("BIND_OPTIONS", |it| it.bind_options = None),
    ("SSL_CERT", |it| it.certificate = None),
    ("BIND_ADDR", |it| it.bind_address = "*".into()),
    ("BALANCE", |it| it.balance = "roundrobin".into()),
    ("PATH", |it| it.path = None),
    ("AUTH", |it| it.auth = None),
    ("HTTP_BACKEND_PROXYPASS_PATH", |it| it.proxypass_path = None),
    ("HTTP_BACKEND_REVPROXY_PATH", |it| it.revproxy_path = None),
    ("HTTP_BACKEND_REDIR", |it| it.redirect_path = None),
    ("BACKEND_NETWORK_ALLOWED_ACL", |it| it.allowed_networks.clear()),
    ("VHOST", |it| it.hosts.clear()),
    ("PORT", |it| it.port = 0),
];

/// The newest inputs, which may change while apps are searched. Clones share them.
pub type Newest = Arc<Mutex<Option<Inputs>>>;

/// The configuration that a deploy is loading; `None` while the deploy waits for its turn. Clones share it.
pub type Loading = Arc<Mutex<Option<Arc<Configuration>>>>;

/// The apps of one deploy.
pub struct Selection {
    /// Tells the sink what the deploy has chosen.
    pub loading: Loading,
    newest: Newest,
    /// What was built last.
    pub built: Built,
    /// The refused apps, each with the routes that had its definition, and the reason.
    refused: Vec<(Arc<Routed>, Text, String)>,
    /// The apps whose vacant routes this deploy removes.
    pub expired: Apps,
    /// The text of the file in use. For a command that runs once, it is the only record of what HAProxy serves.
    pub present: Option<String>,
    /// See [`Subject::only_revives`].
    pub only_revives: bool,
}

impl Selection {
    /// Without newer inputs, those of `built` are used; its routes must have their servers then.
    pub fn new(built: Built, newest: Newest) -> Selection {
        Selection {
            loading: Loading::default(),
            newest,
            built,
            refused: Vec::new(),
            expired: Apps::new(),
            present: None,
            only_revives: false,
        }
    }

    /// Whether an app was refused.
    pub fn has_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Adds the refusals to a memory.
    pub fn remember(&self, memory: &mut Arc<Memory>) {
        self.refused
            .iter()
            .for_each(|(routed, app, reason)| Arc::make_mut(memory).refuse(routed, app, reason));
    }

    /// The options with the templates of a baseline; `None` if they are those in use.
    fn options_of(&self, baseline: Baseline) -> Option<Arc<Options>> {
        let Inputs { options, fallback, .. } = &self.built.inputs;

        match baseline {
            Baseline::LastGood => fallback.clone(),
            // The commands that replace other programs have their own heads among the templates.
            Baseline::BuiltIn
                if options.router.templates.is_empty() || options.router.is_standalone() =>
            {
                None
            }
            Baseline::BuiltIn => Some(Arc::new(options.with_templates(Texts::new()))),
        }
    }

    /// Whether the present file has every line that an app's routes write, apart from those of its servers.
    fn is_in_present_file(&self, app: &Text) -> bool {
        let Some(present) = &self.present else { return false };
        let options = &self.built.inputs.options;

        // The head is not the app's, and a command adds to it.
        let alone =
            render(&Plan::of_labels(self.built.routed.routes_of(app)), options).configuration;
        let texts = alone.sections.iter().skip(1).map(|section| &section.text);

        // A newer HAProxy gives a frontend another name.
        let known: HashSet<&str> = present.lines().collect();
        let mut lines =
            texts.flat_map(|text| text.lines()).filter(|line| !line.starts_with("frontend "));
        let has_server_words = |backend: &Backend| present.contains(&backend.server_words);
        lines.all(|line| known.contains(line)) && alone.backends().all(has_server_words)
    }

    /// The configuration of these routes of labels and of the catalog's routes, apart from those `without`.
    fn render(&self, routes: &[LabelRoute], without: &Apps, options: &Options) -> Configuration {
        let mut plan = Plan::new(routes, &self.built.inputs.stored);

        plan.backends.retain(|backend| !without.contains(backend.unit));
        render(&plan, options).configuration
    }
}

impl Subject for Selection {
    fn newest(&mut self) -> Configuration {
        // A change that comes during the build below is not in its result. Until then, the last build is the best guess.
        *lock(&self.loading) = Some(Arc::clone(&self.built.configuration));

        let newer = lock(&self.newest).clone();
        if let Some(mut inputs) =
            newer.or_else(|| self.has_refused().then(|| self.built.inputs.clone()))
        {
            self.remember(&mut inputs.memory);
            for app in &self.expired {
                Arc::make_mut(&mut inputs.memory).forget_vacancies(app);
            }
            self.built = inputs.build();
        }

        *lock(&self.loading) = Some(Arc::clone(&self.built.configuration));
        Configuration::clone(&self.built.configuration)
    }

    fn without(&self, apps: &Apps) -> Configuration {
        self.render(&self.built.routed.routes, apps, &self.built.inputs.options)
    }

    fn refuse(&mut self, app: &Text, reason: &str) {
        self.refused.push((Arc::clone(&self.built.routed), app.clone(), reason.to_owned()));
    }

    fn only_revives(&self) -> bool {
        self.only_revives
    }

    fn is_established(&self, app: &Text) -> bool {
        // A route of the catalog has no text of its own that could be wrong, and outranks the app that it clashes with.
        let is_stored = self.built.inputs.stored.backends.iter().any(|lane| lane.pool.id == *app);

        is_stored
            || self.built.inputs.memory.is_good(&self.built.routed, app)
            || self.is_in_present_file(app)
    }

    fn template_at_fault(
        &self,
        baseline: Baseline,
        suspect: Option<&Text>,
        without: &Apps,
        attempt: &mut Attempt<'_>,
    ) -> Option<TemplateFault> {
        let options = &self.built.inputs.options;
        let fallback = &self.options_of(baseline)?;
        let routes = &self.built.routed.routes;

        let fault = attempt(self.render(routes, without, options)).ok()?.err()?;
        let mut works = |routes: &[LabelRoute], options: &Options| {
            attempt(self.render(routes, without, options)) == Ok(Ok(()))
        };
        if !works(routes, fallback) {
            return None;
        }

        // A new app whose own lines clash with the templates must not make them look bad.
        if let Some(app) = suspect.filter(|app| !self.is_established(app)) {
            let mut plain = routes.clone();
            for route in plain.iter_mut().filter(|route| route.app == *app) {
                route.templates.clear();
                route.bind_options = None;
            }
            if plain != *routes && works(&plain, options) {
                return None;
            }
        }

        // If several templates have changed, one may be the cause by itself.
        let mut suspects = faults::changed(&options.router.templates, &fallback.router.templates);
        if suspects.len() > 1 {
            let helps = |name: &&str| works(routes, &with_template_of(fallback, name, options));
            if let Some(name) = suspects.iter().copied().find(helps) {
                suspects = vec![name];
            }
        }

        let evidence = format!("{}\n{}", fault.text, fault.lines);
        Some(TemplateFault::rejected(
            &options.router,
            &suspects,
            &fallback.router.templates,
            &fault.text,
            &evidence,
        ))
    }

    /// Templates are first, because other labels decide whether they are used. They can depend on each other.
    fn labels_at_fault(
        &self,
        app: &Text,
        without: &Apps,
        works: &mut dyn FnMut(Configuration) -> bool,
    ) -> Vec<String> {
        let routes = &self.built.routed.routes;
        let own = Vec::from_iter(routes.iter().filter(|it| it.app == *app));
        let mut helps = |port: Option<usize>, change: &dyn Fn(&mut LabelRoute)| {
            let mut changed = routes.clone();
            changed
                .iter_mut()
                .filter(|it| it.app == *app && port.is_none_or(|port| it.index == port))
                .for_each(change);
            changed != *routes && works(self.render(&changed, without, &self.built.inputs.options))
        };
        let templates =
            || own.iter().flat_map(|route| route.templates.keys().map(move |name| (route, *name)));
        if let Some((route, name)) = templates()
            .find(|(route, name)| helps(Some(route.index), &|it| drop(it.templates.remove(name))))
        {
            return vec![route.label(name)];
        }
        if helps(None, &|it| it.templates.clear()) {
            return templates().map(|(route, name)| route.label(name)).collect();
        }
        let mut values =
            VALUES.iter().flat_map(|value| own.iter().map(move |route| (route, value)));
        let found = values.find(|(route, (_, remove))| helps(Some(route.index), remove));
        Vec::from_iter(found.map(|(route, (name, _))| route.label(name)))
    }
}

/// The options with one template as `source` has it.
fn with_template_of(source: &Options, name: &str, options: &Options) -> Options {
    let mut options = options.clone();

    match source.router.templates.get(name) {
        Some(text) => options.router.templates.insert(name.to_owned(), text.clone()),
        None => options.router.templates.remove(name),
    };
    options
}

/// When the next review is due after one that began then and has just ended.
pub fn next_review(began: Instant) -> Instant {
    Instant::now() + (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE.0, PAUSE.1)
}

/// Tries the refused definitions again, without a change of HAProxy. Returns the apps whose refusals no longer hold, and
/// when the next review is due.
pub fn review(built: &Built, works: &mut dyn FnMut(Configuration) -> bool) -> (Apps, Instant) {
    let began = Instant::now();
    let refused = built.inputs.memory.refused_apps();
    let mut is_cleared = |apps: &Apps| {
        let mut inputs = built.inputs.clone();
        Arc::make_mut(&mut inputs.memory).forget_refusals_of(apps);
        let with = inputs.build().configuration;
        inputs.memory.refused_apps().is_disjoint(apps)
            && (with == built.configuration || works(Configuration::clone(&with)))
    };
    // Apps can need each other.
    let cleared = match refused.len() > 1 && is_cleared(&refused) {
        true => refused,
        false => refused.into_iter().filter(|app| is_cleared(&[app.clone()].into())).collect(),
    };
    (cleared, next_review(began))
}
