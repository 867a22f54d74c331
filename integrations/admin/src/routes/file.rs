//! `PUT /v1/rutter/route-file`: makes the routes those of a file, in one step.
//!
//! Each route is planned on a copy of the view that has the steps before it, with the rights and guards of `change`. Only
//! the effect of all steps together counts.

use super::change::{batch_command, require_publishable, require_some_route, retry_orders};
use super::contents::Stock;
use super::harms::{self, Asked};
use super::outcome::Report;
use super::request::{self, Surroundings};
use super::{guards, parse, rights, texts};
use crate::service_ports::{self, ATTEMPTS};
use api::{Effect, RouteChange, RouteFile, RouteFileOutcome};
use catalog::names::effect::{self, Consequence, Scope};
use catalog::routes::{Change, Rights, Step, StoredRoute};
use catalog::{Authorizer, Command, View};
use model::Folded;
use model::route::{Host, Route, RouteName, Users};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::effect::{MAX_CONSEQUENCES, Mode, conflict, describe};
use rutter_http::problem::Problem;
use std::collections::{BTreeMap, BTreeSet};
use tracing::debug;

/// The most routes in one file.
const MAX_FILE_ROUTES: usize = 10_000;

/// The routes of a file. A wildcard sorts before its hosts and a host before its paths, which inherit from them.
type Blocks<'f> = BTreeMap<RouteName, Block<'f>>;

/// One route of a file.
struct Block<'f> {
    request: &'f RouteChange,
    /// Where the file has it.
    place: &'f str,
}

/// The steps so far.
struct Draft<'d> {
    call: &'d Call,
    permissions: &'d Authorizer,
    /// The view before the first step.
    start: &'d View,
    /// The view after the last step.
    view: View,
    steps: Vec<Step>,
    passwords: Vec<Users>,
    rights: Rights,
    pruned: BTreeSet<RouteName>,
    /// The hosts that the caller could change, but that no service of the file owns.
    spared: BTreeSet<Host>,
}

/// Applies the file in the body.
pub async fn apply(mut call: Call) -> Result<Answer, Problem> {
    let file: RouteFile = serde_json::from_slice(&call.body().await?)
        .map_err(|error| Problem::Decode(error.to_string()))?;
    require_some_route(&call)?;
    let blocks = read_blocks(&call, &file)?;

    let permissions = call.authorizer();
    let mode = Mode { force: file.force, dry_run: file.dry_run };
    let _turn = if blocks.keys().any(|name| name.port().is_some()) {
        Some(service_ports::take_turn(&call).await)
    } else {
        None
    };

    for _ in 0..ATTEMPTS {
        let view = call.here().reader.current(Consistency::Default).await?;
        let draft = Draft::of_file(&call, &permissions, &view, &blocks, file.prune).await?;

        draft.check(&blocks, mode).await?;
        let effect = draft.effect(&blocks)?;
        mode.check(&effect)?;

        let names = BTreeSet::from_iter(blocks.keys().chain(&draft.pruned).cloned());
        let spared = texts(draft.spared.iter().take(MAX_CONSEQUENCES));
        let outline = RouteFileOutcome { effect, spared, ..RouteFileOutcome::default() };
        if mode.dry_run {
            return outcome(&call, &view, &draft.view, &names, outline);
        }
        if draft.steps.is_empty() {
            retry_failed_orders(&call, &view, &blocks).await?;
            return outcome(&call, &view, &view, &names, outline);
        }
        if call.write(call.here(), &permissions, vec![draft.command()?], "").await? {
            let now = call.here().reader.view();
            return outcome(&call, &view, &now, &names, outline);
        }
        debug!("routes changed by another writer; planning the file again");
    }

    Err(conflict("others keep changing the routes; nothing changed, so try again".to_owned()))
}

fn read_blocks<'f>(call: &Call, file: &'f RouteFile) -> Result<Blocks<'f>, Problem> {
    if file.routes.len() > MAX_FILE_ROUTES {
        return Err(Problem::Bad(format!("a file can have {MAX_FILE_ROUTES} routes; split it")));
    }

    let mut blocks = Blocks::new();
    for (position, request) in file.routes.iter().enumerate() {
        let block = Block { request, place: file.places.get(position).unwrap_or(&request.route) };
        let name = block.name(call).map_err(|problem| block.locate(problem))?;

        if let Some(earlier) = blocks.get(&name) {
            let text = format!("{name} is also at {}; keep one of both", earlier.place);
            return Err(block.locate(Problem::Bad(text)));
        }
        blocks.insert(name, block);
    }

    for block in blocks.values() {
        for alias in block.aliases() {
            if let Some(other) =
                blocks.get(&alias.clone().into()).filter(|other| !std::ptr::eq(*other, block))
            {
                let text = format!(
                    "the alias {alias} has a route of its own at {}; keep one of both",
                    other.place
                );
                return Err(block.locate(Problem::Bad(text)));
            }
        }
    }
    Ok(blocks)
}

impl Block<'_> {
    fn name(&self, call: &Call) -> Result<RouteName, Problem> {
        let RouteChange { route, service, paused, watch, force, dry_run, .. } = self.request;
        let name = parse(route)?;

        if service.is_empty() {
            return Err(Problem::Bad(format!("the route {name} needs a service")));
        }
        if paused.is_some() || watch.is_some() || *force || *dry_run {
            return Err(Problem::bad("a route in a file has no Paused, Watch, Force or DryRun"));
        }
        require_publishable(call, &name, service)?;
        Ok(name)
    }

    /// Adds the place to a problem.
    fn locate(&self, problem: Problem) -> Problem {
        match problem {
            Problem::Bad(text) => Problem::Bad(format!("{}: {text}", self.place)),
            Problem::Own { status, code, text } => {
                Problem::Own { status, code, text: format!("{}: {text}", self.place) }
            }
            other => other,
        }
    }

    /// A mistake among them is reported when the route is planned.
    fn aliases(&self) -> impl Iterator<Item = Host> {
        self.request.aliases.iter().flatten().filter_map(|alias| alias.trim().parse().ok())
    }
}

impl<'d> Draft<'d> {
    /// Removals come first. So a name can move between sites, and no path inherits from a route that is about to go.
    async fn of_file(
        call: &'d Call,
        permissions: &'d Authorizer,
        start: &'d View,
        blocks: &Blocks<'_>,
        prunes: bool,
    ) -> Result<Draft<'d>, Problem> {
        let mut draft = Draft {
            call,
            permissions,
            start,
            view: start.clone(),
            steps: Vec::new(),
            passwords: Vec::new(),
            rights: Rights::default(),
            pruned: BTreeSet::new(),
            spared: BTreeSet::new(),
        };

        if prunes {
            draft.prune(blocks)?;
        }
        for (name, block) in blocks {
            draft.release_aliases(name, block).map_err(|problem| block.locate(problem))?;
        }
        for (name, block) in blocks {
            draft.set(name, block.request).map_err(|problem| block.locate(problem))?;

            // A large file must not hold up the other requests of this thread.
            tokio::task::coop::consume_budget().await;
        }
        Ok(draft)
    }

    /// Removes the other routes of the hosts that the file's services own. A path that was handed to another team stays.
    fn prune(&mut self, blocks: &Blocks<'_>) -> Result<(), Problem> {
        let tenant = self.permissions.tenant();
        let services =
            BTreeSet::from_iter(blocks.values().map(|block| Folded::new(&block.request.service)));
        let handovers = self.start.handovers(tenant);

        for StoredRoute { route, .. } in self.start.routes(tenant)?.into_iter().rev() {
            let Some(host) = route.name.host() else { continue };
            let owner = self.start.host_owner(tenant, host)?.map(|owner| owner.0.fold());
            let service = route.service.fold();

            let is_owned = owner.as_ref().is_some_and(|owner| services.contains(owner));
            let may_change =
                owner.is_some_and(|owner| self.permissions.service_write(owner.as_str()));
            if may_change
                && !is_owned
                && route.alias_of.is_none()
                && !blocks.contains_key(&route.name)
            {
                self.spared.insert(host.clone());
            }

            let is_of_guest = !services.contains(&service)
                && handovers.iter().any(|(path, to)| **to == service && path.includes(&route.name));

            if is_owned
                && !is_of_guest
                && route.alias_of.is_none()
                && !blocks.contains_key(&route.name)
            {
                rights::add(
                    &mut self.rights,
                    self.call,
                    &self.view,
                    &route.name,
                    &Change::Remove(route.name.clone()),
                )?;
                self.pruned.insert(route.name.clone());
                self.push(Step::Remove(route.name), None)?;
            }
        }
        Ok(())
    }

    /// Takes the aliases from a host that the file lacks, because another site of the file may want them.
    fn release_aliases(&mut self, name: &RouteName, block: &Block<'_>) -> Result<(), Problem> {
        let Some(before) = self.view.route(self.permissions.tenant(), name)? else { return Ok(()) };
        let staying = BTreeSet::from_iter(block.aliases());

        // The owner of a host can replace a route that it could not write.
        if before.route.options.site.aliases.is_subset(&staying)
            || !self.permissions.service_write(before.route.service.as_str())
        {
            return Ok(());
        }

        let mut route = before.route;
        route.options.site.aliases.retain(|alias| staying.contains(alias));
        rights::add(
            &mut self.rights,
            self.call,
            &self.view,
            name,
            &Change::Set(route.clone(), None),
        )?;
        self.push(Step::Set(Box::new(route)), None)
    }

    fn set(&mut self, name: &RouteName, request: &RouteChange) -> Result<(), Problem> {
        let tenant = self.permissions.tenant();
        let before = self.view.route(tenant, name)?;
        let surroundings =
            Surroundings { site: self.view.exposure_around(tenant, name)?, keeps_names: true };
        let mut route = request::merged(request, name, None, &surroundings)?;

        if let Some(StoredRoute { route: before, .. }) = &before {
            keep_state(&mut route, before);
        }
        let users =
            Stock { view: self.start, permissions: self.permissions }.fill(&mut route, request)?;
        request::validate(&route)?;
        if before.as_ref().is_some_and(|before| before.route == route) {
            return Ok(());
        }

        rights::add(
            &mut self.rights,
            self.call,
            &self.view,
            name,
            &Change::Set(route.clone(), None),
        )?;
        guards::check_storable(self.call, &self.view, before.as_ref(), &route)?;
        self.push(Step::Set(Box::new(route)), users)
    }

    fn push(&mut self, step: Step, users: Option<Users>) -> Result<(), Problem> {
        let passwords = Vec::from_iter(users);
        let command =
            batch_command(&self.view, vec![step.clone()], passwords.clone(), Rights::OPERATOR)?;
        self.view = self.view.after(vec![command], self.call.here().reader.now());

        self.steps.push(step);
        for users in passwords {
            if !self.passwords.contains(&users) {
                self.passwords.push(users);
            }
        }
        Ok(())
    }

    /// Applies the guards to each route that has changed.
    async fn check(&self, blocks: &Blocks<'_>, mode: Mode) -> Result<(), Problem> {
        let tenant = self.permissions.tenant();
        let mut protected = Vec::new();

        for (name, block) in blocks {
            let before = self.start.route(tenant, name)?;
            let Some(StoredRoute { route, .. }) = self.view.route(tenant, name)? else { continue };

            if !mode.force && before.as_ref().is_none_or(|before| before.route != route) {
                self.check_route(block.request, before.as_ref(), &route)
                    .await
                    .map_err(|problem| block.locate(problem))?;
            }
            if guards::gains_protection(before.as_ref(), &route) {
                protected.push(route);
            }
        }
        guards::check_enforced(self.call, &Vec::from_iter(&protected), mode.force).await
    }

    async fn check_route(
        &self,
        request: &RouteChange,
        before: Option<&StoredRoute>,
        route: &Route,
    ) -> Result<(), Problem> {
        let has_selected_others = |old: &StoredRoute| {
            old.route.tag.is_some() || old.route.service.fold() != route.service.fold()
        };

        if request.tag.is_none() && before.is_some_and(has_selected_others) {
            guards::check_all_versions(
                self.start,
                self.permissions.tenant(),
                route,
                r#"Choose one with the key tag, or all with tag = "*""#,
            )?;
        }
        guards::check(self.call, self.start, &self.view, before, route).await
    }

    fn effect(&self, blocks: &Blocks<'_>) -> Result<Effect, Problem> {
        let tenant = self.permissions.tenant();
        let named = Vec::from_iter(self.steps.iter().map(|step| match step {
            Step::Set(route) => route.name.clone(),
            Step::Remove(name) => name.clone(),
        }));
        let scopes = Vec::from_iter(named.iter().cloned().map(Scope::Name));

        let is_asked = |harm: &Consequence| {
            let mut names =
                std::iter::successors(Some(harms::name_at_main_host(harm)), RouteName::parent);

            names.any(|name| match blocks.get(&name) {
                Some(block) => {
                    let is_new = self.start.route(tenant, &name).is_ok_and(|it| it.is_none());
                    Asked::by_file(block.request, &name, is_new).includes(harm)
                }
                None => self.pruned.contains(&name) && harms::is_removal_of(&name, harm),
            })
        };

        let mut consequences = effect::between(self.start, &self.view, tenant, &scopes)?;
        harms::add_releases(&mut consequences, &named);
        Ok(describe(&consequences, self.permissions, is_asked))
    }

    fn command(self) -> Result<Command, Problem> {
        batch_command(self.start, self.steps, self.passwords, self.rights)
    }
}

/// A pause is no option, and a pipeline that applies the file must not end it. Nor is the spelling of a service a change.
fn keep_state(route: &mut Route, before: &Route) {
    if before.service.fold() == route.service.fold() {
        route.service = before.service.clone();
    }

    if before.options.site.is_paused {
        route.options.site.is_paused = true;
        route.options.site.page.clone_from(&before.options.site.page);
    }
}

/// Applying a file again retries its orders, as setting a route again does.
async fn retry_failed_orders(call: &Call, view: &View, blocks: &Blocks<'_>) -> Result<(), Problem> {
    let tenant = call.authorizer().tenant();

    for (name, _) in blocks.iter().filter(|(_, block)| block.request.https == Some(true)) {
        if let Some(stored) = view.route(tenant, name)? {
            retry_orders(call, &stored.route).await?;
        }
    }
    Ok(())
}

/// The response to a file that has led from the view `then` to the view `now`. It adds the routes to `outcome`.
fn outcome(
    call: &Call,
    then: &View,
    now: &View,
    names: &BTreeSet<RouteName>,
    mut outcome: RouteFileOutcome,
) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    let tenant = permissions.tenant();
    let mut report = Report::new(call, &permissions, then, now);

    for name in names {
        let route_in =
            |view: &View| view.route(tenant, name).map(|stored| stored.map(|it| it.route));

        if route_in(then)? == route_in(now)? {
            outcome.unchanged.push(report.of_route(name)?);
        } else {
            outcome.changed.push(report.of_route(name)?);
        }
    }
    Ok(Answer::json(&outcome))
}
