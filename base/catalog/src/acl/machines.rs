//! What a machine may do, and the changes that amend it.
//!
//! A machine's rights are the links of its tokens, which `acl token update` may change at any time. So nothing here
//! rebuilds a token from the record: each change begins with the present token, and adds or removes what it names.
//!
//! | to find | look in |
//! |---|---|
//! | which tokens a machine has, and which rights each carries | `tokens` |
//! | what an invitation adds to a machine | `redemption` |
//! | grants, revocations and the end of a machine's access | `amendments` |
//! | what to do about a permission that a machine lacks | `advice` |
//! | the records for machines that versions before format 19 have admitted | `adoption` |
//!
//! Decision 0089.

mod adoption;
mod advice;
mod amendments;
mod redemption;
mod tokens;

pub use adoption::missing_records;
pub use advice::{MAX_SERVICE_NAME_BYTES, how_to_grant, is_plain_service_name};
pub use amendments::{NoRoom, room_for_exclusion};
pub use redemption::redemption;
pub use tokens::Mint;

use super::{Directory, Stored};
use crate::View;
use model::acl::{Admission, Kind, Right, Secret, Token, TokenPurpose};
use model::route::Group;
use model::{Tenant, Text};
use std::collections::BTreeSet;
use uuid::Uuid;

/// The record of a machine in a view of a server.
#[derive(Clone, Copy)]
pub struct Machine<'v> {
    view: &'v View,
    /// The record.
    pub record: &'v Admission,
}

/// A token of a machine that exists.
#[derive(Clone, Copy)]
pub struct HeldToken<'v> {
    /// What it is for.
    pub purpose: TokenPurpose,
    /// The token.
    pub token: &'v Token,
    row: &'v Stored,
}

impl<'v> Machine<'v> {
    /// The machine with this record.
    pub fn new(view: &'v View, record: &'v Admission) -> Machine<'v> {
        Machine { view, record }
    }

    /// The node with this name, if it has a record.
    pub fn node(view: &'v View, name: &str) -> Option<Machine<'v>> {
        Some(Machine::new(view, view.acl(Tenant::DEFAULT).admission(name)?))
    }

    /// The machine whose grants reach the token with this accessor ID. It reads all records, so it is for error messages.
    pub fn granting_to(view: &'v View, accessor: Uuid) -> Option<Machine<'v>> {
        let records =
            view.acl(Tenant::DEFAULT).all(Kind::Admission).filter_map(|row| row.admission());
        let mut machines = records.map(|record| Machine::new(view, record));

        machines.find(|machine| machine.grantees().any(|id| id == accessor))
    }

    /// The accessor IDs of the tokens that its grants reach.
    pub fn grantees(self) -> impl Iterator<Item = Uuid> {
        let issued = self.record.tokens.iter();

        issued
            .filter(|it| matches!(it.purpose, TokenPurpose::User | TokenPurpose::Services))
            .map(|it| it.accessor)
    }

    fn objects(self) -> Directory<'v> {
        self.view.acl(Tenant::DEFAULT)
    }

    /// Its tokens that nobody has deleted.
    pub fn tokens(self) -> impl Iterator<Item = HeldToken<'v>> {
        self.record.tokens.iter().filter_map(move |issued| {
            let row = self.objects().get(Kind::Token.key(issued.accessor))?;
            Some(HeldToken { purpose: issued.purpose, token: row.token()?, row })
        })
    }

    /// Its current token for a purpose; `None` if it has none, or if that was deleted.
    pub fn token(self, purpose: TokenPurpose) -> Option<HeldToken<'v>> {
        let current = self.record.tokens.iter().find(|issued| issued.purpose == purpose)?;
        self.tokens().find(|held| held.token.accessor == current.accessor)
    }

    /// The secret of [`Machine::token`].
    pub fn secret(self, purpose: TokenPurpose) -> Option<&'v Secret> {
        self.secret_of(self.token(purpose)?)
    }

    fn secret_of(self, held: HeldToken<'_>) -> Option<&'v Secret> {
        self.view.secret_of(Tenant::DEFAULT, held.token.accessor).ok()?
    }

    /// Whether it is admitted, and still has its current token for each purpose.
    pub fn is_intact(self) -> bool {
        let has_token = |purpose| self.token(purpose).is_some();

        self.record.end.is_none() && self.record.tokens.iter().all(|it| has_token(it.purpose))
    }

    /// The services and policies that its tokens have, apart from what its role brings, and its groups.
    pub fn rights(self) -> BTreeSet<Right> {
        let links = self.tokens().flat_map(|held| tokens::granted_to(self.record, held));

        links.chain(self.groups().iter().cloned().map(Right::Group)).collect()
    }

    /// The groups of load balancers whose keys it gets. They end with the token of its agent.
    pub fn groups(self) -> &'v [Group] {
        match self.token(TokenPurpose::Agent) {
            Some(_) => &self.record.grant.groups,
            None => &[],
        }
    }

    /// The services among its [`rights`](Machine::rights), sorted.
    pub fn services(self) -> Vec<Text> {
        let name = |right| if let Right::Service(name) = right { Some(name) } else { None };

        self.rights().into_iter().filter_map(name).collect()
    }

    /// Whether it may register instances of this service, by whatever rule.
    ///
    /// The management token of a server's user does not count, or no service could be revoked from a server.
    pub fn registers(self, service: &str) -> bool {
        let right = Right::Service(service.into());
        let carriers =
            self.tokens().filter(|it| tokens::carries(self.record.grant.role, it.purpose, &right));

        let mut secrets = carriers.filter_map(|held| self.secret_of(held));
        secrets.any(|secret| {
            self.view.authorizer(&super::Token::new(&secret.0)).service_write(service)
        })
    }

    /// The tokens that an operator has taken a granted right from, with `acl token update`.
    fn stripped_of(self, right: &Right) -> impl Iterator<Item = HeldToken<'v>> {
        let is_granted = self.record.grant.rights().any(|granted| granted == *right);
        let current = [TokenPurpose::User, TokenPurpose::Services].map(|it| self.token(it));

        current.into_iter().flatten().filter(move |held| {
            is_granted
                && tokens::carries(self.record.grant.role, held.purpose, right)
                && !tokens::has(&held.token.links, right)
        })
    }
}
