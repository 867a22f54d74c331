//! Finds the machines that versions before 0.3 have stored without a record: first servers, and operators' laptops after a day.
//!
//! Only the descriptions of their tokens tell of them, so this migration reads those texts.

use crate::acl::{Directory, Stored};
use crate::{NodeKey, View};
use model::acl::{
    Admission, Grant, InvitationId, InvitedRole, IssuedToken, Kind, SecretDigest, Token,
    TokenPurpose,
};
use model::{Tenant, Text};
use std::collections::BTreeSet;
use uuid::Uuid;

/// The name for the tokens of a first server that was gone before the upgrade.
const FORMER_FIRST_SERVER: &str = "former-first-server";

/// The records to create. `servers` are the names of the datacenter's servers.
pub fn missing_records(view: &View, servers: &[Text]) -> Vec<Admission> {
    let objects = view.acl(Tenant::DEFAULT);
    let records = objects.all(Kind::Admission).filter_map(|row| row.admission());
    let recorded = BTreeSet::from_iter(records.flat_map(|it| &it.tokens).map(|it| it.accessor));

    let mut unrecorded = Vec::from_iter(objects.all(Kind::Token).filter(|row| {
        // A secondary datacenter also has copies of other datacenters' tokens.
        !row.owner.is_replication()
            && row.token().is_some_and(|token| !recorded.contains(&token.accessor))
    }));
    // After `init -restore`, the newest tokens are those of the server that runs.
    unrecorded.sort_by_key(|row| std::cmp::Reverse(row.created));

    let mut candidates =
        Vec::from_iter(servers.iter().filter(|name| objects.admission(name).is_none()));
    let mut missing = Vec::new();

    for row in &unrecorded {
        let Some(token) = row.token() else { continue };

        if token.description == *of_first_server("Operator", &token.home) {
            let server = first_server(view, row, &candidates).map(|at| candidates.remove(at));
            missing.push(of_founding(token, server, dns_token(&unrecorded, token)));
        } else {
            missing.extend(of_laptop(objects, token));
        }
    }
    missing
}

/// The description that `rutter init` or the founder of a datacenter has given a token.
fn of_first_server(holder: &str, home: &str) -> String {
    if home.is_empty() {
        format!("{holder}, from rutter init")
    } else {
        format!("{holder} on the first server of {home}")
    }
}

/// The position of the server that has created this token. All servers that were invited have a record.
fn first_server(view: &View, token: &Stored, candidates: &[&Text]) -> Option<usize> {
    if candidates.len() == 1 {
        return Some(0);
    }

    // Other servers were added by hand, and only the first has registered itself before the token existed.
    candidates.iter().position(|name| {
        let row = view.node_row(&NodeKey::new(Tenant::DEFAULT, &name.as_str().into()));
        row.ok().flatten().is_some_and(|row| row.created < token.created)
    })
}

/// The DNS token that was created together with a first server's management token.
fn dns_token(unrecorded: &[&Stored], management: &Token) -> Option<Uuid> {
    let description = of_first_server("DNS", &management.home);
    let mut tokens = unrecorded.iter().filter_map(|row| row.token());

    let found =
        tokens.find(|it| it.created == management.created && it.description == *description)?;
    Some(found.accessor)
}

fn of_founding(management: &Token, server: Option<&Text>, dns: Option<Uuid>) -> Admission {
    let mut record = of_operator(FORMER_FIRST_SERVER, management);

    if let Some(name) = server {
        record.name = name.clone();
        record.grant.role = InvitedRole::Server;
        record.digest = SecretDigest::default();
    }

    record.tokens.extend(dns.map(|accessor| IssuedToken { purpose: TokenPurpose::Dns, accessor }));
    record
}

fn of_laptop(objects: Directory<'_>, token: &Token) -> Option<Admission> {
    let (name, id) =
        token.description.strip_prefix("Operator on ")?.split_once(", by invitation ")?;
    let invitation = InvitationId(u64::from_str_radix(id, 16).ok()?);

    let record = Admission { invitation, ..of_operator(name, token) };
    objects.get(record.key()).is_none().then_some(record)
}

fn of_operator(name: &str, token: &Token) -> Admission {
    Admission {
        name: name.into(),
        // The machine's own secret is not known. This value gives the record a key that is the same on every server.
        digest: SecretDigest([token.accessor.as_u128(), 0]),
        grant: Grant { role: InvitedRole::Operator, ..Grant::default() },
        created: token.created,
        tokens: vec![IssuedToken { purpose: TokenPurpose::User, accessor: token.accessor }],
        ..Admission::default()
    }
}
