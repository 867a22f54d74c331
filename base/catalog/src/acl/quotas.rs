//! What the quotas of a token count, and what commands add to that.

use super::{Authorizer, Quota};
use crate::cloud_map::Change;
use crate::{Command, IfCached, Interest, KvRowKey, NodeKey, View};
use model::{Instance, KvKey, Tenant, Text};
use std::collections::BTreeMap;

/// The names of the limits that [`Amounts`] has.
pub const LIMITS: [&str; 3] = ["keys", "bytes", "instances"];

/// Keys, bytes and instances.
pub type Amounts = [u64; 3];

/// A write would exceed a quota. Nothing changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Exceeded {
    /// The quota's name.
    pub quota: Text,
    /// The key of the limit.
    pub limit: &'static str,
    /// The message.
    pub text: String,
}

/// Checks commands against all quotas of a token, as if no other write ran.
pub fn check_all(
    view: &View,
    permissions: &Authorizer,
    commands: &[Command],
) -> IfCached<Result<(), Exceeded>> {
    for quota in permissions.quotas() {
        let added = growth(view, permissions.tenant(), quota, commands)?;
        if let Err(exceeded) = check(view, permissions.tenant(), quota, added, added)? {
            return Ok(Err(exceeded));
        }
    }
    Ok(Ok(()))
}

/// Checks a write that adds `added`, while all running writes with it add `running`.
pub fn check(
    view: &View,
    tenant: Tenant,
    quota: &Quota,
    added: Amounts,
    running: Amounts,
) -> IfCached<Result<(), Exceeded>> {
    let used = usage(view, tenant, quota, added.map(|amount| amount > 0))?;
    for (at, most) in limits(quota).into_iter().enumerate() {
        if let Some(most) = most.filter(|most| added[at] > 0 && used[at] + running[at] > *most) {
            return Ok(Err(exceeded(quota, LIMITS[at], most, Some(used[at]))));
        }
    }
    Ok(Ok(()))
}

/// The limits of a quota.
pub fn limits(quota: &Quota) -> [Option<u64>; 3] {
    [quota.keys, quota.bytes, quota.instances]
}

/// The error for a limit; `used` is `None` for that of writes.
pub fn exceeded(quota: &Quota, limit: &'static str, most: u64, used: Option<u64>) -> Exceeded {
    let (of, prefix) = match limit {
        "instances" => ("of services that begin with", &quota.service_prefix),
        _ => ("below", &quota.key_prefix),
    };
    let what = match used {
        None => "writes a second. Nothing changed; retry later".to_owned(),
        Some(used) => format!(
            "{limit} {of} {}, of which {used} are used. Nothing changed; remove some, or have the \
             quota raised",
            gocompat::quote(prefix)
        ),
    };
    let text = format!("Quota exceeded: quota {:?} allows {most} {what}", quota.name.as_str());
    Exceeded { quota: quota.name.clone(), limit, text }
}

/// What a quota counts in a view; 0 for the amounts that are not wanted.
pub fn usage(view: &View, tenant: Tenant, quota: &Quota, desired: [bool; 3]) -> IfCached<Amounts> {
    let mut used = Amounts::default();
    if desired[0] || desired[1] {
        let prefix = KvRowKey::new(tenant, quota.key_prefix.as_bytes());
        view.require(Interest::Kv(prefix.clone()))?;
        for (key, row) in view.kv_below(&prefix, None) {
            used[0] += 1;
            used[1] += (key.as_bytes().len() + row.value.len()) as u64;
        }
    }
    if desired[2] {
        used[2] = view.instances_with_prefix(tenant, &quota.service_prefix)?;
    }
    Ok(used)
}

/// What commands add at most to the amounts that a quota limits. Removals count for nothing, because they may fail.
pub fn growth(
    view: &View,
    tenant: Tenant,
    quota: &Quota,
    commands: &[Command],
) -> IfCached<Amounts> {
    let mut values = BTreeMap::new();
    let mut instances = Vec::new();
    commands.iter().for_each(|command| collect(command, &mut values, &mut instances));
    let mut added = Amounts::default();
    let counts_keys = quota.keys.is_some() || quota.bytes.is_some();
    let is_below = |key: &KvKey| counts_keys && key.starts_with(quota.key_prefix.as_bytes());
    for (key, size) in values.into_iter().filter(|(key, _)| is_below(key)) {
        let old = view.kv(&KvRowKey::new(tenant, key.as_bytes()))?.value;
        added[0] += u64::from(old.is_none());
        added[1] += match old {
            Some(old) => size.saturating_sub(old.value.len()),
            None => size + key.as_bytes().len(),
        } as u64;
    }
    let is_counted = |instance: &Instance| {
        quota.instances.is_some()
            && instance.service.fold().as_str().starts_with(&*quota.service_prefix)
    };
    for instance in instances.into_iter().filter(|instance| is_counted(instance)) {
        let old = view.instance(&NodeKey::new(tenant, &instance.node).instance(&instance.id))?;
        added[2] += u64::from(!old.is_some_and(|old| is_counted(old)));
    }
    let limits = limits(quota);
    Ok(std::array::from_fn(|at| limits[at].map_or(0, |_| added[at])))
}

/// Finds the largest value that is written to each key, and the instances.
fn collect<'c>(
    command: &'c Command,
    values: &mut BTreeMap<&'c KvKey, usize>,
    instances: &mut Vec<&'c Instance>,
) {
    match command {
        Command::KvPut(write) => {
            let size = values.entry(&write.key).or_default();
            *size = write.value.len().max(*size);
        }
        Command::PutInstance(instance) => instances.push(instance),
        Command::CloudMap(request) => {
            if let Change::Register(instance) = &request.change {
                instances.push(instance);
            }
        }
        Command::Transact(operations) => {
            let commands = operations.iter().filter_map(|operation| operation.does.as_deref());
            commands.for_each(|command| collect(command, values, instances));
        }
        _ => {}
    }
}
