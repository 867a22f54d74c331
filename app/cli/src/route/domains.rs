//! `rutter route allow`, `disallow` and `domains`: which services may claim the hosts of a domain.
//!
//! Only `domains -reset` opens a domain, so that a script with an unset variable cannot do that.

use super::effect::ModeFlags;
use super::{Common, send};
use crate::failure::Outcome;
use crate::output;
use api::DomainRule;
use clap::Args;
use client::{Query, path};
use http::Method;

#[derive(Args)]
#[command(
    long_about = "From now on, only the allowed services and operators can claim the domain, the hosts below it, and their \
                  wildcards. Existing routes and labels stay. If several reserved domains match a host, the longest decides. \
                  With a path, the owner of the host lets other services serve that path.",
    after_help = "Examples:\n  $ rutter route allow shop.example web api\n  $ rutter route allow preview.example 'pr-*'\n  \
                  $ rutter route allow shop.example/blog blog"
)]
pub struct Allow {
    /// The domain, such as shop.example, or HOST/PATH
    domain: String,
    /// Services or prefixes such as 'pr-*' to allow besides the earlier ones; without any, the domain is only reserved
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Undo this command, as `disallow` does
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    mode: ModeFlags,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
#[command(
    long_about = "The services keep their routes and labels, and the domain stays reserved.",
    after_help = "Examples:\n  $ rutter route disallow shop.example api"
)]
pub struct Disallow {
    /// The domain, such as shop.example, or HOST/PATH
    domain: String,
    /// Services that may no longer claim its hosts
    #[arg(value_name = "SERVICE", required = true)]
    services: Vec<String>,
    #[command(flatten)]
    mode: ModeFlags,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter route domains\n  $ rutter route domains shop.example -reset"
)]
pub struct Domains {
    /// List only this domain
    domain: Option<String>,
    /// Stop reserving the domain
    #[arg(long, visible_alias = "undo", requires = "domain")]
    reset: bool,
    #[command(flatten)]
    mode: ModeFlags,
    #[command(flatten)]
    common: Common,
}

impl Allow {
    pub(super) async fn run(self) -> Outcome {
        // A request without services would open the domain to all of them.
        if self.undo && self.services.is_empty() {
            return Err("-undo needs the services to disallow; to stop reserving the domain, use `rutter route domains DOMAIN -reset`. Nothing was changed.".into());
        }

        let method = if self.undo { Method::DELETE } else { Method::PUT };
        request(&self.common, self.mode, method, &self.domain, &self.services).await
    }
}

impl Disallow {
    pub(super) async fn run(self) -> Outcome {
        request(&self.common, self.mode, Method::DELETE, &self.domain, &self.services).await
    }
}

impl Domains {
    pub(super) async fn run(self) -> Outcome {
        let method = if self.reset { Method::DELETE } else { Method::GET };

        request(&self.common, self.mode, method, self.domain.as_deref().unwrap_or_default(), &[])
            .await
    }
}

/// Sends a request, and prints the rules as they are afterwards.
async fn request(
    common: &Common,
    mode: ModeFlags,
    method: Method,
    domain: &str,
    services: &[String],
) -> Outcome {
    let client = common.client()?;
    let path = path("/v1/rutter/route-domains/", domain);
    let query = services.iter().fold(Query::new(), |query, name| query.with("service", name));
    let query = mode.add_to(query, &client).await?;

    let rules = send::<Vec<DomainRule>>(&client, method, &path, &query, "").await?;
    let effect = rules.body.first().and_then(|rule| rule.effect.clone()).unwrap_or_default();
    let listed = match rules.body.as_slice() {
        [] if domain.is_empty() => "No domain is reserved".to_owned(),
        [] if domain.contains('/') => {
            format!(
                "{} is handed to no service; a route that it has stays until the owner removes it",
                output::escaped(domain)
            )
        }
        [] => format!("{domain} is not reserved"),
        rules => table(rules),
    };
    common.format.print(&rules.json, || mode.text(listed, &effect, ""))
}

fn table(rules: &[DomainRule]) -> String {
    let mut rows = vec![vec!["Domain".to_owned(), "Services".to_owned()]];

    for DomainRule { domain, services, .. } in rules {
        let services =
            if services.is_empty() { "(only operators)".to_owned() } else { services.join(", ") };
        rows.push(vec![domain.clone(), services]);
    }
    output::columns(&rows)
}
