//! The catalog of the datacenter that a request is for, as handlers use it that are not plain reads.

use crate::call::Call;
use crate::problem::{Problem, Stop};
use catalog::View;
use rutter_core::{CatalogAccess, Consistency};
use std::sync::Arc;

impl Call {
    /// Access to the datacenter in `?dc`, by default this node's own.
    pub fn access(&self) -> Result<CatalogAccess, Problem> {
        self.requested_datacenter().cloned()
    }

    /// The same as a reference, which cannot outlive the request.
    pub fn requested_datacenter(&self) -> Result<&CatalogAccess, Problem> {
        let is_own = |name: &str| name.eq_ignore_ascii_case(self.context.datacenters.own());
        let is_found =
            self.remote.is_some() || self.is_moved || self.query.given("dc").is_none_or(is_own);
        if is_found { Ok(self.here()) } else { Err(Problem::NoPathToDatacenter) }
    }

    /// Evaluates a function on a view, and again on later ones if this node has to fetch rows for it.
    pub async fn evaluate<T>(
        &self,
        view: Arc<View>,
        mut function: impl FnMut(&View) -> Result<T, Stop>,
    ) -> Result<T, Problem> {
        let held = |view: &View| Stop::if_cached(function(view));
        rutter_core::evaluate(&*self.here().reader, view, self.context.settings.hold_limit, held)
            .await?
    }

    /// The same on a view that has all acknowledged writes.
    pub async fn evaluate_current<T>(
        &self,
        function: impl FnMut(&View) -> Result<T, Stop>,
    ) -> Result<T, Problem> {
        let view = self.here().reader.current(Consistency::Default).await?;
        self.evaluate(view, function).await
    }
}
