//! Enforces the quotas in a token's policies: writes a second, keys and bytes below a prefix, and instances.
//!
//! A write that adds nothing is never refused for its size, so a token over its quota can still make room. What
//! running writes add is reserved, so the writes through one agent cannot exceed a limit together.

use crate::call::Call;
use crate::problem::Problem;
use catalog::acl::Quota;
use catalog::cloud_map::Change;
use catalog::{Authorizer, Command, Held, Interest, KvRowKey, NodeKey, View};
use model::{Instance, KvKey, Tenant, Text};
use seams::CatalogAccess;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// With this many counters of writes, those that were not used for a second are dropped.
const MANY_COUNTERS: usize = 4096;

/// The names of the limits that [`Amounts`] has.
pub const LIMITS: [&str; 3] = ["keys", "bytes", "instances"];

/// Keys, bytes and instances.
pub type Amounts = [u64; 3];

/// What the quotas of all tokens use in this process.
#[derive(Default)]
pub struct Quotas {
    /// By token and quota: the time until which its past writes use up its rate.
    counters: Mutex<HashMap<(Uuid, Text), Instant>>,
    /// By quota: what running writes add.
    reserved: Mutex<HashMap<Text, Amounts>>,
}

/// What a running write adds. Dropping it releases that.
pub struct Reservation<'q>(&'q Quotas, Vec<(Text, Amounts)>);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Quotas {
    /// Counts a write. A token may use the writes of one second at once.
    pub fn admit_write(&self, rights: &Authorizer) -> Result<(), Problem> {
        const SECOND: Duration = Duration::from_secs(1);
        for quota in rights.quotas() {
            let Some(most) = quota.writes_per_second else { continue };
            let (now, mut counters) = (Instant::now(), lock(&self.counters));
            if counters.len() >= MANY_COUNTERS && counters.len() == counters.capacity() {
                counters.retain(|_, used_until| *used_until > now);
            }
            let key = (rights.accessor().unwrap_or_default(), quota.name.clone());
            let used_until = counters.entry(key).or_insert(now);
            let cost = SECOND.checked_div(u32::try_from(most).unwrap_or(u32::MAX));
            match cost.map(|cost| now.max(*used_until) + cost) {
                Some(then) if then <= now + SECOND => *used_until = then,
                _ => return Err(exceeded(quota, "writes_per_second", most, None)),
            }
        }
        Ok(())
    }
}

impl Call {
    /// Rejects commands that would exceed a quota of the token, and otherwise reserves what they add.
    pub async fn reserve(
        &self,
        access: &CatalogAccess,
        rights: &Authorizer,
        commands: &[Command],
    ) -> Result<Reservation<'_>, Problem> {
        let (reader, limit) = (&*access.reader, self.context.settings.hold_limit);
        let (tenant, mut reservation) = (rights.tenant(), Reservation(&self.quotas, Vec::new()));
        for quota in rights.quotas() {
            let added = |view: &View| growth(view, tenant, quota, commands);
            let added = seams::evaluate(reader, reader.view(), limit, added).await?;
            if added == Amounts::default() {
                continue;
            }
            // Before the view is loaded, so that a write that ends meanwhile is in at least one of both.
            let running = reservation.add(&quota.name, added);
            let used = |view: &View| usage(view, tenant, quota, added.map(|amount| amount > 0));
            let used = seams::evaluate(reader, reader.view(), limit, used).await?;
            for (at, most) in limits(quota).into_iter().enumerate() {
                if let Some(most) =
                    most.filter(|most| added[at] > 0 && used[at] + running[at] > *most)
                {
                    return Err(exceeded(quota, LIMITS[at], most, Some(used[at])));
                }
            }
        }
        Ok(reservation)
    }
}

impl Reservation<'_> {
    /// Returns what all running writes add, with this one.
    fn add(&mut self, quota: &Text, added: Amounts) -> Amounts {
        let is_repeated = self.1.iter().any(|(name, _)| name == quota);
        let mut reserved = lock(&self.0.reserved);
        let running = reserved.entry(quota.clone()).or_default();
        if is_repeated {
            return std::array::from_fn(|at| running[at].max(added[at]));
        }
        *running = std::array::from_fn(|at| running[at] + added[at]);
        self.1.push((quota.clone(), added));
        *running
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        for (quota, added) in &self.1 {
            let mut reserved = lock(&self.0.reserved);
            let running = reserved.remove(quota).unwrap_or_default();
            let left: Amounts = std::array::from_fn(|at| running[at] - added[at]);
            reserved.extend((left != Amounts::default()).then(|| (quota.clone(), left)));
        }
    }
}

/// The limits of a quota.
pub fn limits(quota: &Quota) -> [Option<u64>; 3] {
    [quota.keys, quota.bytes, quota.instances]
}

fn exceeded(quota: &Quota, limit: &'static str, most: u64, used: Option<u64>) -> Problem {
    let (of, prefix) = match limit {
        "instances" => ("of services that begin with", &quota.service_prefix),
        _ => ("below", &quota.key_prefix),
    };
    let what = match used {
        None => "writes a second. Nothing changed; retry later".to_owned(),
        Some(used) => format!(
            "{limit} {of} {}, of which {used} are used. Nothing changed; remove some, or have the \
             quota raised",
            lang::quote(prefix)
        ),
    };
    let text = format!("Quota exceeded: quota {:?} allows {most} {what}", quota.name.as_str());
    Problem::OverQuota { quota: quota.name.clone(), limit, text }
}

/// What a quota counts in a view; 0 for the amounts that are not wanted.
pub fn usage(view: &View, tenant: Tenant, quota: &Quota, wanted: [bool; 3]) -> Held<Amounts> {
    let mut used = Amounts::default();
    if wanted[0] || wanted[1] {
        let prefix = KvRowKey::new(tenant, quota.key_prefix.as_bytes());
        view.require(Interest::Kv(prefix.clone()))?;
        for (key, row) in view.kv_below(&prefix, None) {
            used[0] += 1;
            used[1] += (key.as_bytes().len() + row.value.len()) as u64;
        }
    }
    if wanted[2] {
        used[2] = view.instances_with_prefix(tenant, &quota.service_prefix)?;
    }
    Ok(used)
}

/// What commands add at most to the amounts that a quota limits. Removals count for nothing, because they may fail.
fn growth(view: &View, tenant: Tenant, quota: &Quota, commands: &[Command]) -> Held<Amounts> {
    let (mut values, mut instances) = (BTreeMap::new(), Vec::new());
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
