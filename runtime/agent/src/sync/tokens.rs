//! The tokens of registrations: which a pass sends, and which registrations it leaves out because of theirs. Pure.
//!
//! | registration | is left out |
//! |---|---|
//! | from a file, with a token | if that token may not register it |
//! | of a client | if it would replace another owner's row that its token may not write |
//!
//! The end of a token is not the end of an instance. If the token of a definition no longer exists, the rows that the
//! catalog has of it are [`Frozen`]: they stay as they are, and only the results of their checks are written.

use super::Scope;
use crate::local::{Local, Operation};
use catalog::acl::{Access, Lack, Resource};
use catalog::{Authorizer, Command, IfCached, NodeKey, Token, View};
use model::acl::Secret;
use model::{Check, Folded, Owner, Tenant};
use rutter_core::{Denied, TokenInUse};
use std::collections::BTreeSet;

/// The registrations of this node with their tokens.
#[derive(Clone, Copy)]
pub struct Tokens<'t> {
    pub local: &'t Local,
    /// For the definitions that name none; empty if it is not set.
    pub of_files: &'t Secret,
}

/// A registration that its token does not allow.
pub struct LeftOut {
    /// The operation that removes the registration.
    pub removal: Operation,
    /// Why the token does not allow it.
    pub why: Denied,
    /// The token of the registration.
    pub token: Token,
}

/// The rows that stay in the catalog although their token no longer exists, by case-folded ID.
#[derive(Debug, Default)]
pub struct Frozen {
    instances: BTreeSet<Folded>,
    checks: BTreeSet<Folded>,
}

impl Frozen {
    /// Freezes the row of a registration that would be left out, if this agent has written it and only its token has
    /// ended. Returns whether it has done so.
    pub fn adopt(
        &mut self,
        view: &View,
        node: &NodeKey,
        owner: &Owner,
        candidate: &LeftOut,
    ) -> IfCached<bool> {
        if candidate.why != Denied::UnknownToken {
            return Ok(false);
        }

        let (row_owner, ids, id) = match &candidate.removal {
            Operation::Deregister(id) => (
                view.instance(&node.instance(id))?.map(|row| &row.owner),
                &mut self.instances,
                id.fold(),
            ),
            Operation::DeregisterCheck(id) => {
                (view.check(&node.check(id))?.map(|row| &row.owner), &mut self.checks, id.fold())
            }
            _ => return Ok(false),
        };

        let is_registered = row_owner == Some(owner);
        if is_registered {
            ids.insert(id);
        }

        Ok(is_registered)
    }

    /// Whether no row is frozen.
    pub fn is_empty(&self) -> bool {
        self.instances.is_empty() && self.checks.is_empty()
    }

    /// Reduces the commands about frozen rows to the results of their checks.
    pub fn restrict(&self, view: &View, commands: Vec<Command>) -> IfCached<Vec<Command>> {
        let mut allowed = Vec::with_capacity(commands.len());

        for command in commands {
            match command {
                Command::PutInstance(instance) if self.instances.contains(&instance.id.fold()) => {}
                Command::PutCheck(new) if self.checks.contains(&new.id.fold()) => {
                    let key = NodeKey::new(Tenant::DEFAULT, &new.node).check(&new.id);
                    let Some(old) = view.check(&key)? else { continue };

                    let result =
                        Check { status: new.status, output: new.output, ..old.claim.clone() };
                    if result != old.claim {
                        allowed.push(Command::PutCheck(Box::new(result)));
                    }
                }
                other => allowed.push(other),
            }
        }

        Ok(allowed)
    }
}

impl<'t> Tokens<'t> {
    /// The different tokens of all registrations, each with the first that uses it.
    pub fn in_use(self) -> Vec<TokenInUse> {
        let of_instances = self.local.instances().filter_map(|(id, instance)| {
            Some((self.of_instance(id)?.1, "service", instance.id.as_str()))
        });
        let of_checks = self
            .local
            .checks()
            .filter_map(|(id, held)| Some((self.of_check(id)?.1, "check", held.check.id.as_str())));

        let mut seen = BTreeSet::new();
        let mut in_use = Vec::new();
        for (secret, kind, id) in of_instances.chain(of_checks) {
            if seen.insert(secret.0.as_str()) {
                // Servers find the service of a finding by this wording.
                in_use.push(TokenInUse::new(Token::new(&secret.0), format!("the {kind} {id}")));
            }
        }

        in_use
    }

    /// The different tokens of the definitions from files in a scope.
    pub fn of_files_in(self, scope: &Scope) -> Vec<Token> {
        let (instances, checks) = self.ids(scope);
        let all = instances
            .iter()
            .map(|id| self.of_instance(id))
            .chain(checks.iter().map(|id| self.of_check(id)));
        distinct(all.flatten().filter(|(is_defined, _)| *is_defined))
    }

    /// The different tokens of the registrations that these commands write.
    pub fn of_commands(self, commands: &[Command]) -> Vec<Token> {
        distinct(commands.iter().filter_map(|command| match command {
            Command::PutInstance(instance) => self.of_instance(&instance.id.fold()),
            Command::PutCheck(check) => {
                self.of_check(&check.id.fold()).or_else(|| self.of_instance(&check.instance.fold()))
            }
            _ => None,
        }))
    }

    /// The registrations in a scope that must not be in the catalog.
    pub fn left_out(self, view: &View, owner: &Owner, scope: &Scope) -> IfCached<Vec<LeftOut>> {
        let node = NodeKey::new(Tenant::DEFAULT, self.local.node());
        let (instances, checks) = self.ids(scope);
        let mut found = Vec::new();
        for id in &instances {
            let Some((new, (is_defined, token))) =
                self.local.instance(id).zip(self.of_instance(id))
            else {
                continue;
            };
            let other = view
                .instance(&node.instance(&new.id))?
                .filter(|old| old.owner != *owner && old.service != new.service);
            let denied = (is_defined || other.is_some()).then(|| {
                denial(view, token, |permissions| {
                    other.iter().try_for_each(|old| {
                        permissions.require(Resource::Service, old.service.as_str(), Access::Write)
                    })?;
                    permissions.require_for_instance(new)
                })
            });
            if let Some(why) = denied.flatten() {
                let removal = Operation::Deregister(new.id.clone());
                found.push(LeftOut { removal, why, token: Token::new(&token.0) });
            }
        }
        for id in &checks {
            let Some((new, (is_defined, token))) =
                self.local.check(id).map(|it| &it.check).zip(self.of_check(id))
            else {
                continue;
            };
            let other = view
                .check(&node.check(&new.id))?
                .filter(|old| old.owner != *owner && old.service != new.service);
            let mut services = other.map(|old| &old.service).into_iter().chain([&new.service]);
            let denied = (is_defined || other.is_some()).then(|| {
                denial(view, token, |permissions| {
                    services.try_for_each(|service| {
                        permissions.require_for_check(node.node.as_str(), service.as_str())
                    })
                })
            });
            if let Some(why) = denied.flatten() {
                let removal = Operation::DeregisterCheck(new.id.clone());
                found.push(LeftOut { removal, why, token: Token::new(&token.0) });
            }
        }
        Ok(found)
    }

    /// The instances and checks that a pass compares.
    fn ids(self, scope: &Scope) -> (Vec<Folded>, Vec<Folded>) {
        if scope.everything {
            return (
                self.local.instances().map(|(id, _)| id.clone()).collect(),
                self.local.checks().map(|(id, _)| id.clone()).collect(),
            );
        }
        let of_checks =
            scope.checks.iter().filter_map(|id| Some(self.local.check(id)?.check.instance.fold()));
        let of_checks = of_checks.filter(|id| !scope.instances.contains(id));
        (
            scope.instances.iter().cloned().chain(of_checks).collect(),
            scope.checks.iter().cloned().collect(),
        )
    }

    fn of_instance(self, id: &Folded) -> Option<(bool, &'t Secret)> {
        let (is_defined, token) = self.local.origin(id);
        self.effective(is_defined, token)
    }

    fn of_check(self, id: &Folded) -> Option<(bool, &'t Secret)> {
        self.local.check(id).and_then(|held| self.effective(held.defined, held.token.as_ref()))
    }

    fn effective(self, is_defined: bool, token: Option<&'t Secret>) -> Option<(bool, &'t Secret)> {
        Some((
            is_defined,
            token.or(Some(self.of_files).filter(|it| is_defined && !it.0.is_empty()))?,
        ))
    }
}

fn distinct<'s>(tokens: impl Iterator<Item = (bool, &'s Secret)>) -> Vec<Token> {
    let mut seen = BTreeSet::new();
    tokens
        .filter(|(_, secret)| seen.insert(secret.0.as_str()))
        .map(|(_, secret)| Token::new(&secret.0))
        .collect()
}

fn denial(
    view: &View,
    token: &Secret,
    test: impl FnOnce(&Authorizer) -> Result<(), Lack>,
) -> Option<Denied> {
    Denied::unless(view, &Token::new(&token.0), test).err()
}
