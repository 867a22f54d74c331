//! `rutter import consul`: moves the data of a running Consul to rutter, and back (decision 0033).
//!
//! It works through the HTTP APIs of both systems, so both directions are the same code.
//!
//! A *row* is one object, such as a node, a check or a key. Rows are copied in *parts*, such as the catalog or the
//! keys, and a *round* copies one part once. The *record* keeps a *mark* for each row, with digests of what both
//! systems contained when they last agreed. The *switch* ends the import, after which the data belongs to rutter.
//!
//! | pure | with IO |
//! |---|---|
//! | `row`, `inventory`: the data of a system | `system`, `read`: its API |
//! | `acl`: the objects of access control; `snapshot`: Consul's file | `protection`: what ACLs may hide |
//! | `record`: what both had when they last agreed | `store`: keeps that in rutter |
//! | `plan`: the changes | `write` makes them, `round` connects these, `follow` repeats rounds |
//! | `answers`: differences of responses | `compare`, `dns`: the requests |
//! | `moved`, `kubernetes`: instances that an agent or a source must take over | |
//! | `unknown`: fields of a newer Consul | |
//! | `report`: the output | `steps`: what each flag does |

mod acl;
mod answers;
mod compare;
mod dns;
mod follow;
mod inventory;
mod kubernetes;
mod moved;
mod plan;
mod protection;
mod read;
mod record;
mod report;
mod round;
mod row;
mod snapshot;
mod source_flags;
mod steps;
mod store;
mod system;
mod unknown;
mod write;

use clap::Args;
use client::failure::Outcome;
use client::flags::ClientFlags;
use client::output::{self, Format};
use inventory::Direction;
use read::InventoryReader;
use round::Import;
use row::Part;
use source_flags::SourceFlags;
use std::net::SocketAddr;
use steps::{Steps, unchanged};
use system::{Product, System};

/// Flags of `rutter import consul`.
#[derive(Args)]
#[command(
    long_about = "Copies the nodes, instances, checks, keys, queries, config entries and ACL objects of the Consul at URL \
                  into the agent at -http-addr, and compares the answers of both. It changes and removes only what it \
                  has brought. The exit code is 2 if the answers differ.",
    after_help = "Examples:\n  $ rutter import consul -dry-run http://consul.example.com:8500\n  \
                  $ rutter import consul -follow http://consul.example.com:8500\n  \
                  $ rutter import consul -switch http://consul.example.com:8500\n  \
                  $ rutter import consul -back -follow http://consul.example.com:8500"
)]
pub struct Consul {
    /// Address of an agent of Consul: HOST:PORT, http://…, https://… or unix:///PATH; or the file of `consul snapshot save`
    #[arg(value_name = "URL")]
    url: Option<String>,
    /// Print what would be written and removed, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Keep copying changes until the switch or a signal
    #[arg(long)]
    follow: bool,
    /// Only compare the answers
    #[arg(long)]
    compare: bool,
    /// Copy, compare, and if the answers are the same end the import
    #[arg(long)]
    switch: bool,
    /// Copy what has changed in the agent's cluster to Consul
    #[arg(long)]
    back: bool,
    /// Remove the record of the import; the data stays, and -back is no longer possible
    #[arg(long)]
    forget: bool,
    /// Parts to copy, separated by commas; default: all
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<Part>,
    /// Of the keys, copy only those with this prefix; may be repeated
    #[arg(long, value_name = "TEXT")]
    prefix: Vec<String>,
    /// Replace data that was changed in the target
    #[arg(long)]
    overwrite: bool,
    /// Remove data that the source may have lost by accident
    #[arg(long)]
    allow_removals: bool,
    /// Switch although answers differ; import although switched, or although the target is open
    #[arg(long)]
    force: bool,
    /// Consul's DNS server; names are then compared too
    #[arg(long, value_name = "IP:PORT")]
    consul_dns_addr: Option<SocketAddr>,
    /// The agent's DNS server
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8600")]
    dns_addr: SocketAddr,
    /// Domain of both DNS servers
    #[arg(long, value_name = "NAME", default_value = "consul")]
    dns_domain: String,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    source: SourceFlags,
    #[command(flatten)]
    client: ClientFlags,
}

impl Consul {
    /// Carries out the step that the flags select.
    pub async fn run(self) -> Outcome {
        self.check_flags().map_err(unchanged)?;

        let rutter = System::new(Product::Rutter, self.client.client()?, None, Vec::new());
        if self.forget {
            let existed = store::forget(&rutter).await.map_err(unchanged)?;
            output::print(if existed {
                "The import is forgotten; its data stays"
            } else {
                "There is no import"
            });
            return Ok(());
        }

        let url = self.url.as_deref().ok_or_else(|| unchanged("the URL of Consul is missing"))?;
        let import = Import {
            consul: self.reader(url).map_err(unchanged)?,
            rutter: InventoryReader::new(rutter, None),
            store: Default::default(),
            unknown_fields: Default::default(),
            direction: if self.back { Direction::Back } else { Direction::In },
            prefixes: disjoint(&self.prefix),
            overwrite: self.overwrite,
            is_dry_run: self.dry_run,
        };

        let resolvers = |consul| dns::Resolvers::new(consul, self.dns_addr, &self.dns_domain);
        let is_selected = |part: &Part| self.only.is_empty() || self.only.contains(part);
        let parts: Vec<_> = Part::ALL.into_iter().filter(is_selected).collect();
        let steps = Steps {
            import,
            parts: parts.into(),
            resolvers: self.consul_dns_addr.map(resolvers),
            allow_removals: self.allow_removals,
            force: self.force,
            format: self.format,
        };

        match self {
            Consul { follow: true, .. } => steps.follow().await,
            Consul { compare: true, .. } => steps.compare().await,
            Consul { switch: true, .. } => steps.switch().await,
            _ => steps.copy().await,
        }
    }

    /// The reader for Consul. `url` is the address of an agent, or the path of a snapshot.
    fn reader(&self, url: &str) -> Result<InventoryReader, String> {
        let looks_like_file =
            url.starts_with(['/', '.']) || (url.ends_with(".snap") && !url.contains("://"));
        if !looks_like_file && !std::path::Path::new(url).is_file() {
            return Ok(InventoryReader::new(self.source.system(url)?, None));
        }

        if self.follow || self.back {
            return Err("-follow and -back need a running Consul, not a snapshot".to_owned());
        }

        let bytes = os::files::read_archive(url.as_ref())
            .map_err(|error| format!("cannot read {url}: {error}"))?;
        let snapshot = snapshot::Snapshot::new(bytes).map_err(|why| format!("{url} {why}"))?;
        Ok(InventoryReader::new(System::of_snapshot(url), Some(snapshot)))
    }

    fn check_flags(&self) -> Result<(), String> {
        let switch = ("-switch", self.switch);
        let forget = ("-forget", self.forget);

        at_most_one(&[
            ("-dry-run", self.dry_run),
            ("-follow", self.follow),
            ("-compare", self.compare),
            switch,
            forget,
        ])?;
        at_most_one(&[("-back", self.back), switch, forget])?;
        at_most_one(&[("-only", !self.only.is_empty()), forget])
    }
}

/// Fails if several of these flags are set. Each is given by its name and whether it is set.
fn at_most_one(flags: &[(&str, bool)]) -> Result<(), String> {
    let given: Vec<_> = flags.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| *name).collect();
    if given.len() > 1 {
        return Err(format!("{} exclude each other", given.join(" and ")));
    }
    Ok(())
}

/// Drops each prefix that a shorter prefix covers, so that no key is read twice. If no prefix is given, returns the
/// empty prefix, which covers all keys.
fn disjoint(given: &[String]) -> Vec<String> {
    if given.is_empty() {
        return vec![String::new()];
    }

    let mut all: Vec<String> =
        given.iter().map(|it| it.strip_prefix('/').unwrap_or(it).to_owned()).collect();
    all.sort();
    all.dedup_by(|longer, shorter| longer.starts_with(shorter.as_str()));
    all
}
