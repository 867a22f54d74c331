//! How a node finds the others of its datacenter, and how they communicate.

use crate::addresses;
use crate::raw::{Raw, RawGossip};
use crate::values::duration_of;
use anyhow::{Context, anyhow, ensure};
use integration::KeyError;
use integration::join::lookup;
use model::Nanos;
use rutter_core::{Expect, Join};
use std::net::IpAddr;
use std::time::Duration;

/// How a node finds others and communicates with them.
#[derive(Debug, Clone)]
pub struct Members {
    /// What the server does while its data directory is empty.
    pub expect: Expect,
    /// The address to bind for gossip.
    pub gossip_bind: IpAddr,
    /// Whether the port for gossip was configured. If not, and no others are expected, the server also runs without it.
    pub gossip_port_given: bool,
    /// The nodes to join after the start.
    pub join: Join,
    /// The key for messages to other members.
    pub key: Option<gossip::Key>,
    /// Whether the keys are kept in the data directory, which then override the configured one.
    pub keyring_file: bool,
    /// The timing of gossip.
    pub timing: gossip::Timing,
    /// By how much the times for heartbeats and elections are multiplied; `None` for the default.
    pub multiplier: Option<u32>,
    /// How the server manages the others as their leader.
    pub autopilot: model::Autopilot,
    /// Whether the node leaves its cluster on SIGTERM.
    pub leave_on_terminate: bool,
    /// Whether the node leaves its cluster on SIGINT.
    pub leave_on_interrupt: bool,
    /// Whether a client agent joins the members of its last run although it has left them.
    pub rejoins: bool,
    /// How long the others remember this client agent after it has failed.
    pub advertised_timeout: Option<Duration>,
}

/// The time between two attempts to join, as in Consul.
const RETRY_INTERVAL: Nanos = Nanos::seconds(30);

impl Members {
    /// Whether other servers may exist now or later, so that this one must be reachable for them.
    pub fn expects_others(&self) -> bool {
        self.expect != Expect::Alone || !self.join.is_empty()
    }

    /// Whether the node leaves its cluster when this signal ends it: `INT` or `TERM`.
    pub fn leaves_on(&self, signal: &str) -> bool {
        if signal == "INT" { self.leave_on_interrupt } else { self.leave_on_terminate }
    }

    /// The value of `bootstrap_expect` above 1; otherwise 0.
    pub fn expected(&self) -> u32 {
        match self.expect {
            Expect::Servers(count) => count,
            Expect::Alone | Expect::Unknown => 0,
        }
    }
}

/// Source: Consul, "-bootstrap-expect", "-retry-join", "-encrypt", `gossip_lan` and the related keys.
pub(super) fn members(raw: &Raw, bind: IpAddr, gossip_port: u16) -> anyhow::Result<Members> {
    let is_alone = raw.bootstrap == Some(true) || raw.bootstrap_expect == Some(1);
    let expect = match raw.bootstrap_expect.unwrap_or(0) {
        _ if is_alone => Expect::Alone,
        0 => Expect::Unknown,
        count => Expect::Servers(u32::try_from(count).context(KeyError::at("bootstrap_expect"))?),
    };
    let is_client = raw.server != Some(true);
    let gossip_bind = raw.serf_lan.as_deref().filter(|text| !text.is_empty());
    let gossip_bind = gossip_bind.map(|text| addresses::ip("serf_lan", text)).transpose()?;
    let port = if gossip_port == 0 { GOSSIP_PORT } else { gossip_port };
    let multiplier = raw.performance.raft_multiplier.map(u32::try_from).transpose();
    Ok(Members {
        advertised_timeout: None,
        expect,
        gossip_bind: gossip_bind.unwrap_or(bind),
        gossip_port_given: raw.ports.serf_lan.is_some(),
        join: join(&raw.retry_join, "retry_interval", &raw.retry_interval, raw.retry_max, port)?,
        key: raw.encrypt.as_deref().filter(|key| !key.is_empty()).map(key).transpose()?,
        keyring_file: raw.disable_keyring_file != Some(true),
        timing: timing(
            "gossip_lan",
            &raw.gossip_lan,
            "reconnect_timeout",
            &raw.reconnect_timeout,
            gossip::Timing::default(),
        )?,
        multiplier: multiplier.context(KeyError::at("performance.raft_multiplier"))?,
        autopilot: crate::autopilot::resolve(&raw.autopilot).0,
        leave_on_terminate: raw.leave_on_terminate.unwrap_or(is_client),
        leave_on_interrupt: !raw.skip_leave_on_interrupt.unwrap_or(!is_client),
        rejoins: raw.rejoin_after_leave == Some(true),
    })
}

/// Consul's port for gossip in a datacenter.
pub const GOSSIP_PORT: u16 = 8301;

/// Warnings about keys of this file that have no effect, or a surprising one.
pub(super) fn warnings(raw: &Raw) -> Vec<String> {
    let mut warnings = crate::autopilot::resolve(&raw.autopilot).1;
    for (key, entries) in [("retry_join", &raw.retry_join), ("retry_join_wan", &raw.retry_join_wan)]
    {
        warnings.extend(
            entries
                .iter()
                .flatten()
                .filter_map(|entry| lookup(entry)?.err())
                .map(|why| format!("{key}: {why}")),
        );
    }
    if raw.server != Some(true) && raw.retry_join_wan.is_some() {
        warnings.push("retry_join_wan has no effect on a client agent".to_owned());
    }
    for (key, value) in [
        ("encrypt_verify_incoming", raw.encrypt_verify_incoming),
        ("encrypt_verify_outgoing", raw.encrypt_verify_outgoing),
    ] {
        if value == Some(false) && raw.encrypt.is_some() {
            warnings.push(format!(
                "{key} = false has no effect: with a key, all messages between members are encrypted"
            ));
        }
    }
    warnings
}

/// The error of a node that needs others, and can use no entry of `retry_join`.
pub(super) fn errors(raw: &Raw, members: &Members) -> Vec<String> {
    if !members.join.is_empty() || members.expect == Expect::Alone {
        return Vec::new();
    }

    let unusable = raw.retry_join.iter().flatten().filter_map(|entry| lookup(entry)?.err());
    unusable
        .map(|why| {
            format!(
                "this agent cannot join a cluster, because retry_join has no usable entry: {why}"
            )
        })
        .collect()
}

/// Decodes a key, with Consul's errors.
pub fn key(text: &str) -> anyhow::Result<gossip::Key> {
    let bytes = gocompat::base64::decode(text)
        .map_err(|error| anyhow!(KeyError::that("encrypt", format!("has invalid key: {error}"))))?;
    gossip::Key::new(&bytes)
        .context(KeyError::that("encrypt", "has invalid key: key size must be 16, 24 or 32 bytes"))
}

/// The nodes to join, with the keys for the interval and the most attempts.
pub(super) fn join(
    addresses: &Option<Vec<String>>,
    interval_key: &str,
    interval: &Option<String>,
    most: Option<i64>,
    port: u16,
) -> anyhow::Result<Join> {
    let addresses = addresses.iter().flatten().filter(|address| !address.is_empty());
    Ok(Join {
        lookups: addresses.clone().filter_map(|entry| lookup(entry)?.ok()).collect(),
        addresses: addresses.filter(|entry| lookup(entry).is_none()).cloned().collect(),
        port,
        interval: duration_of(interval_key, interval)?
            .unwrap_or(RETRY_INTERVAL)
            .positive()
            .unwrap_or_default(),
        max_attempts: u32::try_from(most.unwrap_or(0).max(0)).unwrap_or(u32::MAX),
    })
}

/// A timing with the changes of a block, and of the key for how long failed members are remembered.
pub(super) fn timing(
    block: &str,
    typed: &RawGossip,
    remember_key: &str,
    remember: &Option<String>,
    mut timing: gossip::Timing,
) -> anyhow::Result<gossip::Timing> {
    let periods = [
        (format!("{block}.gossip_interval"), &typed.gossip_interval, &mut timing.gossip_period),
        (format!("{block}.probe_interval"), &typed.probe_interval, &mut timing.probe_period),
        (format!("{block}.probe_timeout"), &typed.probe_timeout, &mut timing.probe_timeout),
        (remember_key.to_owned(), remember, &mut timing.remember),
    ];
    for (key, text, period) in periods {
        let Some(given) = duration_of(&key, text)? else { continue };
        if given.0 == 0 && key == remember_key {
            continue;
        }
        let given: Option<Duration> = given.positive();
        *period = given.with_context(|| KeyError::that(&key, "must be more than 0"))?;
    }
    let count = |key: &str, given: Option<i64>, usual: u32| {
        let given = given.unwrap_or(usual.into());
        let key = format!("{block}.{key}");
        ensure!(given > 0, KeyError::new(&key, format!("{key}={given} must be more than 0")));
        Ok(u32::try_from(given).unwrap_or(u32::MAX))
    };
    let members = u32::try_from(timing.gossip_members).unwrap_or(u32::MAX);
    timing.gossip_members = count("gossip_nodes", typed.gossip_nodes, members)? as usize;
    timing.suspicion_multiplier =
        count("suspicion_mult", typed.suspicion_mult, timing.suspicion_multiplier)?;
    timing.retransmit_multiplier =
        count("retransmit_mult", typed.retransmit_mult, timing.retransmit_multiplier)?;
    Ok(timing)
}
