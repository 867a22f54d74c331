//! A token as requests look it up, with the rules that were last derived for it.
//!
//! All 100,000 tokens of a cluster may link one policy, and deriving their rules in `apply` would stop all writes for a
//! second. So an edit only begins a new [`Generation`], and the rules of each token are derived again at its next use.

#![expect(
    clippy::disallowed_types,
    reason = "the lock is held only to copy a pointer, and no result depends on what it guards"
)]

use super::Stored;
use super::grants::Grants;
use crate::tables::acl::Tables;
use algorithms::sync::lock;
use model::Tenant;
use model::acl::Token;
use std::sync::{Arc, Mutex, MutexGuard};

/// Identifies one state of all policies and roles.
///
/// It is an allocation and not a counter, because views branch: a past view and the present one share their entries, and
/// could count up to the same number with different policies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Generation(Arc<()>);

#[derive(Debug)]
pub(crate) struct TokenEntry {
    tenant: Tenant,
    row: Stored,
    derived: Mutex<Option<Derived>>,
}

#[derive(Debug)]
struct Derived {
    generation: Generation,
    grants: Arc<Grants>,
}

impl TokenEntry {
    /// `row` must be that of a token.
    pub fn new(tenant: Tenant, row: Stored) -> TokenEntry {
        TokenEntry { tenant, row, derived: Mutex::default() }
    }

    pub fn token(&self) -> &Token {
        self.row.token().expect("only tokens get an entry")
    }

    /// The rules that the token has with the policies and roles of these tables.
    pub fn grants(&self, tables: &Tables) -> Arc<Grants> {
        if let Some(derived) = &*self.derived()
            && Arc::ptr_eq(&derived.generation.0, &tables.generation.0)
        {
            return Arc::clone(&derived.grants);
        }

        let grants = Arc::new(Grants::of(tables, self.tenant, self.token()));
        *self.derived() =
            Some(Derived { generation: tables.generation.clone(), grants: Arc::clone(&grants) });
        grants
    }

    fn derived(&self) -> MutexGuard<'_, Option<Derived>> {
        lock(&self.derived)
    }
}

/// Two catalogs are equal whichever of their tokens were used.
impl PartialEq for TokenEntry {
    fn eq(&self, other: &TokenEntry) -> bool {
        self.tenant == other.tenant && self.row == other.row
    }
}

impl Eq for TokenEntry {}
