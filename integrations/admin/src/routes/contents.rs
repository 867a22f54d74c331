//! The password file and the page of a route. Responses show only a reference to each, by which a request can keep it.

use api::{RouteChange, RouteContent};
use catalog::routes::fingerprint_of;
use catalog::{Authorizer, View};
use model::route::{Route, Users};
use rutter_http::problem::Problem;
use sha2::{Digest, Sha256};

/// How many bytes of a digest a reference has.
const REFERENCE_BYTES: usize = 8;

pub(crate) fn password_reference(route: &Route) -> Option<String> {
    Some(hex::encode(&route.options.site.password?.0[..REFERENCE_BYTES]))
}

pub(crate) fn page_reference(route: &Route) -> Option<String> {
    let page = route.options.site.page.as_ref()?;

    Some(hex::encode(&Sha256::digest(page.as_bytes())[..REFERENCE_BYTES]))
}

/// Where references are looked up.
pub(super) struct Stock<'s> {
    pub view: &'s View,
    pub permissions: &'s Authorizer,
}

impl Stock<'_> {
    /// Gives a route the files that a request names. Returns the password file, which the command must bring along.
    pub fn fill(&self, route: &mut Route, request: &RouteChange) -> Result<Option<Users>, Problem> {
        match &request.page {
            None => {}
            Some(RouteContent::None) => route.options.site.page = None,
            Some(RouteContent::Text(text)) => route.options.site.page = Some(text.as_str().into()),
            Some(RouteContent::Stored(reference)) => {
                let holder = self.holder(route, "page", reference, page_reference)?;
                route.options.site.page = holder.options.site.page;
            }
        }

        let users = match &request.htpasswd {
            None => return Ok(None),
            Some(RouteContent::None) => None,
            Some(RouteContent::Text(text)) => Some(super::parse::<Users>(text)?),
            Some(RouteContent::Stored(reference)) => {
                let holder = self.holder(route, "password file", reference, password_reference)?;
                let stored = holder
                    .options
                    .site
                    .password
                    .and_then(|it| self.view.password(self.permissions.tenant(), it));
                Some(Users::clone(stored.ok_or_else(|| not_stored("password file", reference))?))
            }
        };
        route.options.site.password = users.as_ref().map(fingerprint_of);
        Ok(users)
    }

    /// A route that has the file. It must be one that the caller may change, or a team could try out another's passwords.
    fn holder(
        &self,
        route: &Route,
        what: &str,
        reference: &str,
        reference_of: fn(&Route) -> Option<String>,
    ) -> Result<Route, Problem> {
        let tenant = self.permissions.tenant();
        let has_it = |it: &Route| {
            self.permissions.service_write(it.service.as_str())
                && reference_of(it).as_deref() == Some(reference)
        };

        // Nearly always the route itself has it, so a file with many references need not read all routes for each.
        if let Some(own) = self.view.route(tenant, &route.name)?.map(|it| it.route).filter(has_it) {
            return Ok(own);
        }
        let mut all = self.view.routes(tenant)?.into_iter().map(|it| it.route);
        all.find(has_it).ok_or_else(|| not_stored(what, reference))
    }
}

fn not_stored(what: &str, reference: &str) -> Problem {
    Problem::Bad(format!(
        "no route of yours has the {what} {reference:?}; nothing changed. Name the file itself, or export the routes again"
    ))
}
