//! Registers and deregisters services, checks and nodes over the HTTP API.
//!
//! A body is a JSON value or JSON text, and is sent unchanged. Any status other than 200 is an error, so a test that
//! examines a refusal uses [`Http::put`] instead.

use std::fmt::Display;

use anyhow::Result;
use serde_json::{Value, json};

use crate::http::Http;

impl Http {
    /// Executes any number of operations, in as few transactions as possible.
    pub fn transact(&mut self, operations: impl IntoIterator<Item = Value>) -> Result<()> {
        const MAX_OPERATIONS: usize = 128;

        for some in Vec::from_iter(operations).chunks(MAX_OPERATIONS) {
            self.put_ok("/v1/txn", serde_json::to_vec(some)?)?;
        }
        Ok(())
    }

    /// Registers a service definition with the agent. The catalog may show the instance only later.
    pub fn register_service(&mut self, definition: impl Display) -> Result<()> {
        self.put_ok("/v1/agent/service/register", definition.to_string()).map(drop)
    }

    /// Registers the instance `SERVICE-ADDRESS` with the agent, without a port or a check.
    pub fn register_instance(&mut self, service: &str, address: &str) -> Result<()> {
        let id = format!("{service}-{address}");
        self.register_service(json!({ "ID": id, "Name": service, "Address": address }))
    }

    /// Removes an instance that was registered with the agent.
    pub fn deregister_service(&mut self, id: &str) -> Result<()> {
        self.put_ok(&format!("/v1/agent/service/deregister/{id}"), "").map(drop)
    }

    /// Registers a check definition with the agent, which then runs the check.
    pub fn register_check(&mut self, definition: impl Display) -> Result<()> {
        self.put_ok("/v1/agent/check/register", definition.to_string()).map(drop)
    }

    /// Writes a node directly to the catalog, with the instance and the checks that the body includes.
    pub fn register_in_catalog(&mut self, body: impl Display) -> Result<()> {
        self.put_ok("/v1/catalog/register", body.to_string()).map(drop)
    }

    /// Writes a node with this address and one instance directly to the catalog, without a check.
    pub fn register_on_node(&mut self, node: &str, address: &str, instance: &Value) -> Result<()> {
        self.register_in_catalog(json!({ "Node": node, "Address": address, "Service": instance }))
    }

    /// Removes the instance or check that the body names from the catalog, or the whole node if it names neither.
    pub fn deregister_from_catalog(&mut self, body: impl Display) -> Result<()> {
        self.put_ok("/v1/catalog/deregister", body.to_string()).map(drop)
    }
}
