//! Which datacenter a request is for. Its ACLs decide, so its rows must be current before the request goes on.

use crate::call::Call;
use crate::problem::Problem;
use gocompat::api_errors::NO_PATH_TO_DATACENTER;
use rutter_core::{Consistency, Following, RemoteDatacenter};
use std::sync::Arc;

impl Call {
    /// Takes the datacenter from `?dc`, if the endpoint has that. An unknown one is reported where it is used.
    pub fn find_datacenter(&mut self) {
        if let Some(name) = self.query.given("dc")
            && self.endpoint.takes_datacenter
        {
            self.remote = self.context.datacenters.remote(name);
        }
    }

    /// Whether the request may be answered from the last known rows.
    fn accepts_last_known(&self, remote: &RemoteDatacenter) -> bool {
        let is_stale = self.query.has("stale") || self.query.has("cached");
        let is_read = self.request.head.method == http::Method::GET
            && self.endpoint.pattern != "/v1/snapshot";
        is_stale && is_read && remote.access.reader.view().index().0 > 0
    }

    /// Whether the other datacenter must be reached before the token is checked.
    pub(super) fn must_reach_datacenter(&self) -> bool {
        self.remote.as_ref().is_some_and(|remote| match remote.access.reader.following() {
            Following::Active => false,
            Following::Idle => true,
            Following::Lost => !self.accepts_last_known(remote),
        })
    }

    /// Begins to follow the other datacenter.
    pub(super) async fn reach_datacenter(&self) -> Result<(), Problem> {
        let Some(remote) = &self.remote else { return Ok(()) };
        if !self.must_reach_datacenter() {
            return Ok(());
        }

        let reader = &remote.access.reader;
        if reader.current(Consistency::Default).await.is_ok()
            || reader.following() == Following::Active
            || self.accepts_last_known(remote)
        {
            return Ok(());
        }
        let name = &remote.name;
        Err(Problem::Invalid(format!(
            "{NO_PATH_TO_DATACENTER}: no server of {name} responds, and nothing was changed there; ?stale reads what is last known"
        )))
    }

    /// Makes this a request for the datacenter with this name, and checks its token there. An empty name changes nothing.
    pub async fn move_to(&mut self, name: &str) -> Result<(), Problem> {
        let datacenters = &self.context.datacenters;
        let remote = match name {
            "" => return Ok(()),
            _ if name.eq_ignore_ascii_case(datacenters.own()) => None,
            _ => Some(datacenters.remote(name).ok_or(Problem::NoPathToDatacenter)?),
        };
        self.is_moved = true;
        if remote.as_ref().map(Arc::as_ptr) == self.remote.as_ref().map(Arc::as_ptr) {
            return Ok(());
        }
        self.remote = remote;
        match self.check_token() {
            Some(checked) => checked,
            None => self.confirm_token().await,
        }
    }
}
