//! `rutter route export`: prints the routes as a file for `route apply`.

use super::{Common, ROUTE_FILE, file, send};
use crate::failure::Outcome;
use api::RouteFile;
use clap::Args;
use client::Query;
use http::Method;

#[derive(Args)]
#[command(
    long_about = "Prints the routes that you may change, in HCL or JSON; a read-only token gets all that it may read. \
                  A password file or a page appears as a reference, with which `route apply` keeps it.",
    after_help = "Examples:\n  $ rutter route export > sites.hcl\n  $ rutter route export shop.example -format=json"
)]
pub struct Export {
    /// Export only this host with its paths, or this port
    route: Option<String>,
    /// Export only the routes that lead to this service
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl Export {
    pub(super) async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let query = Query::new()
            .with_some("route", self.route.as_deref())
            .with_some("service", self.service.as_deref());

        let routes = send::<RouteFile>(&client, Method::GET, ROUTE_FILE, &query, "").await?.body;
        self.common.format.print(&file::to_json(&routes), || file::to_hcl(&routes))
    }
}
