//! A port for this machine's containers (decision 0023).
//!
//! Containers run other people's programs, so they share none of the rights that the machine gives to requests without a
//! token. They also describe themselves by addresses that mean something else outside, such as `localhost`.

use crate::call::Call;
use crate::problem::Problem;
use http::StatusCode;
use model::{Check, Instance};
use rutter_core::{BoxFuture, ContainerRequest};
use std::net::IpAddr;

/// How the patterns of the endpoints begin with which a program registers itself, and maintains or ends its instance.
///
/// Only these get the machine's grants. So a new endpoint is closed to containers until it is listed here.
const REGISTRATION_ENDPOINTS: [&str; 9] = [
    "/v1/agent/service/register",
    "/v1/agent/service/deregister/",
    "/v1/agent/service/maintenance/",
    "/v1/agent/check/",
    "/v1/agent/connect/ca/leaf/",
    "/v1/catalog/register",
    "/v1/catalog/deregister",
    "/v1/rutter/drain/",
    "/v1/rutter/drain-tag/",
];

/// Knows how the containers of this machine are reached from outside.
pub trait Containers: Send + Sync {
    /// Replaces the addresses that work only inside the container at `client`. Changes nothing if no container is there.
    fn translate<'a>(
        &'a self,
        client: IpAddr,
        instance: Option<&'a mut Instance>,
        checks: &'a mut [Check],
    ) -> BoxFuture<'a, Result<(), Problem>>;
}

impl Call {
    /// On the port for containers, rejects a request that would be served without a token of its own.
    pub(crate) fn admit_container(&self) -> Result<(), Problem> {
        if self.containers.is_none() {
            return Ok(());
        }

        if self.token.is_anonymous() {
            return Err(forbidden(
                "Permission denied: the port for containers needs a token. Mount the file containers/token of the \
                 agent's data directory, and send its content as the token",
            ));
        }

        // Without ACLs, any text would pass for a token.
        let reader = &self.context.datacenters.here().reader;
        let view = reader.view();
        if view.acl_settings().is_none() && reader.is_complete() && view.index().0 > 0 {
            return Err(forbidden(
                "Permission denied: the port for containers needs ACLs; run `rutter operator secure`",
            ));
        }
        Ok(())
    }

    /// Replaces the token for containers by the machine's token for this request. It does so on every port, because a
    /// container in the host's network uses the agent's usual one.
    pub(crate) fn replace_token_of_containers(&mut self) {
        let tokens = &self.context.settings.access.tokens;
        if !tokens.is_of_containers(&self.token) || self.is_forwarded() {
            return;
        }

        let pattern = self.endpoint.pattern;
        let request = if REGISTRATION_ENDPOINTS.iter().any(|start| pattern.starts_with(start)) {
            ContainerRequest::Registration
        } else {
            ContainerRequest::Other
        };

        let view = self.context.datacenters.here().reader.view();
        self.token = tokens.behind_containers(&self.token, request, &view);
    }

    /// Makes the addresses of a registration from a container work outside it. Other registrations stay as they are.
    pub async fn translate_addresses(
        &self,
        instance: Option<&mut Instance>,
        checks: &mut [Check],
    ) -> Result<(), Problem> {
        match &self.containers {
            Some(containers) => {
                containers.translate(self.request.peer.ip(), instance, checks).await
            }
            None => Ok(()),
        }
    }

    /// The address at which the client's programs can listen: the node's address, or the client's own in a container.
    pub fn address_of_client_host(&self) -> IpAddr {
        let client = self.request.peer.ip();

        if self.containers.is_some() && !net::host::is_own(client) {
            client
        } else {
            self.context.identity.address
        }
    }
}

fn forbidden(text: &str) -> Problem {
    Problem::Own { status: StatusCode::FORBIDDEN, code: "", text: text.to_owned() }
}
