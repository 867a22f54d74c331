//! `rutter route apply`: makes the routes those of a file.

use super::effect::ModeFlags;
use super::wait::WaitFlag;
use super::{Common, ROUTE_FILE, file, list, send, summary, warn};
use crate::failure::Outcome;
use crate::output::escaped;
use crate::wording::abridged;
use api::{RouteFile, RouteFileOutcome, RouteOutcome};
use clap::Args;
use client::Query;
use http::Method;
use std::path::{Path, PathBuf};

/// The most notes that are printed.
const MAX_NOTES: usize = 10;

#[derive(Args)]
#[command(
    long_about = "Sets all routes of a file, or none. Each is a block such as `route \"shop.example\" { service = \"web\" }`, \
                  whose keys are the flags of `route set` with underscores, and `aliases` for -alias. A key that a block \
                  lacks gets its default, but a pause stays. The paths in the file are relative to its directory.",
    after_help = "Examples:\n  $ rutter route apply sites.hcl -dry-run\n  $ rutter route apply sites.hcl -prune -wait"
)]
pub struct Apply {
    /// The file in HCL or JSON, as `route export` writes it; - reads standard input
    file: PathBuf,
    /// Also remove the other routes of the hosts that the file's services own
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    mode: ModeFlags,
    #[command(flatten)]
    wait: WaitFlag,
    #[command(flatten)]
    common: Common,
}

impl Apply {
    pub(super) async fn run(self) -> Outcome {
        let routes = self.read().map_err(|mistake| format!("{mistake}; nothing changed"))?;
        let request = RouteFile {
            prune: self.prune,
            force: self.mode.force,
            dry_run: self.mode.dry_run,
            ..routes
        };

        let client = self.common.client()?;
        let body = serde_json::json!(request).to_string();
        let outcome =
            send::<RouteFileOutcome>(&client, Method::PUT, ROUTE_FILE, &Query::new(), body).await?;
        self.common.format.print(&outcome.json, || self.text(&outcome.body))?;

        let RouteFileOutcome { changed, unchanged, spared, .. } = outcome.body;
        if !spared.is_empty() {
            warn(&[format!(
                "-prune leaves {} alone, because no service of the file is the owner; use `rutter route remove`",
                abridged(&spared, MAX_NOTES)
            )]);
        }

        let all = [changed, unchanged].concat();
        warn(&Vec::from_iter(all.iter().flat_map(|route| &route.notes).take(MAX_NOTES).cloned()));

        if self.mode.dry_run {
            return Ok(());
        }
        self.wait.until_all_applied(&client, &all).await
    }

    fn read(&self) -> Result<RouteFile, String> {
        let shown = self.file.display().to_string();
        let text = if shown == "-" {
            algorithms::text::read(std::io::stdin())
        } else {
            std::fs::File::open(&self.file).and_then(algorithms::text::read)
        };

        let text = text.map_err(|error| format!("cannot read {shown}: {error}"))?;
        let routes = file::parse(&text, &shown, self.file.parent().unwrap_or(Path::new("")))?;

        // A failed export leaves an empty file, and a pipeline must not take that for a deployment.
        if routes.routes.is_empty() {
            return Err(format!("{shown} has no route"));
        }
        Ok(routes)
    }

    fn text(&self, outcome: &RouteFileOutcome) -> String {
        let mut lines =
            Vec::from_iter(outcome.changed.iter().map(|route| escaped(&line(route)).into_owned()));

        lines.push(match (outcome.changed.len(), outcome.unchanged.len()) {
            (0, _) => "Nothing changed: all routes of the file are set".to_owned(),
            (changed, unchanged) => format!("Routes: {changed} changed, {unchanged} unchanged"),
        });
        self.mode.text(lines.join("\n"), &outcome.effect, "")
    }
}

/// An option that the file lacks is gone without a word in it, so the line names those too.
fn line(outcome: &RouteOutcome) -> String {
    let text = summary("", outcome);
    let Some((before, after)) = outcome.before.as_ref().zip(outcome.after.as_ref()) else {
        return text;
    };

    let old = list::options(before);
    let new = list::options(after);
    let dropped = Vec::from_iter(
        old.split_whitespace().filter(|flag| !new.split(' ').any(|kept| kept == *flag)),
    );
    if dropped.is_empty() { text } else { format!("{text}; it had {}", dropped.join(" ")) }
}
