//! Which datacenter a request is for. Its ACLs decide, so its rows must be current before the request goes on.

use crate::call::Call;
use crate::problem::Problem;
use rutter_core::{Consistency, Following, Site};
use std::sync::Arc;

impl Call {
    /// Takes the datacenter from `?dc`, if the endpoint has that. An unknown one is reported where it is used.
    pub fn find_site(&mut self) {
        if let Some(name) = self.query.given("dc")
            && self.endpoint.takes_datacenter
        {
            self.site = self.context.datacenters.site(name);
        }
    }

    /// Whether the request may be answered from the last known rows.
    fn accepts_last_known(&self, site: &Site) -> bool {
        let is_stale = self.query.has("stale") || self.query.has("cached");
        let is_read = self.request.head.method == http::Method::GET
            && self.endpoint.pattern != "/v1/snapshot";
        is_stale && is_read && site.access.reader.view().index().0 > 0
    }

    /// Whether the other datacenter must be reached before the token is checked.
    pub(super) fn must_reach_site(&self) -> bool {
        self.site.as_ref().is_some_and(|site| match site.access.reader.following() {
            Following::Active => false,
            Following::Idle => true,
            Following::Lost => !self.accepts_last_known(site),
        })
    }

    /// Begins to follow the other datacenter.
    pub(super) async fn reach_site(&self) -> Result<(), Problem> {
        let Some(site) = &self.site else { return Ok(()) };
        if !self.must_reach_site() {
            return Ok(());
        }

        let reader = &site.access.reader;
        if reader.current(Consistency::Default).await.is_ok()
            || reader.following() == Following::Active
            || self.accepts_last_known(site)
        {
            return Ok(());
        }
        let name = &site.name;
        Err(Problem::Invalid(format!(
            "No path to datacenter: no server of {name} responds, and nothing was changed there; ?stale reads what is last known"
        )))
    }

    /// Makes this a request for the datacenter with this name, and checks its token there. An empty name changes nothing.
    pub async fn move_to(&mut self, name: &str) -> Result<(), Problem> {
        let datacenters = &self.context.datacenters;
        let site = match name {
            "" => return Ok(()),
            _ if name.eq_ignore_ascii_case(datacenters.own()) => None,
            _ => Some(datacenters.site(name).ok_or(Problem::NoPathToDatacenter)?),
        };
        self.is_moved = true;
        if site.as_ref().map(Arc::as_ptr) == self.site.as_ref().map(Arc::as_ptr) {
            return Ok(());
        }
        self.site = site;
        match self.check_token() {
            Some(checked) => checked,
            None => self.confirm_token().await,
        }
    }
}
