//! Vouchers: an operator's consent that one prepared machine takes over the name of a node that is gone.
//!
//! `operator secure -prepare` does not know the machine's name. So a voucher is an expiring token without permissions,
//! whose accessor is derived from its secret. Choosing an accessor requires `acl:write`, so nobody else can forge one.

use super::{Change, digest};
use crate::View;
use model::acl::{Key, Kind, Object, Secret, Token};
use model::{Nanos, Tenant, Timestamp};
use uuid::Uuid;

/// The file with a voucher's secret, in the data directory of the prepared machine.
pub const FILE: &str = "tls/voucher";

/// How long the prepared machine has for its first start.
const LIFETIME: Nanos = Nanos::seconds(24 * 3600);

/// The change that stores a voucher with this secret.
pub fn create(secret: &str, now: Timestamp) -> Change {
    let token = Token {
        accessor: accessor(secret),
        description: "Lets a prepared machine take over the name of a lost node".into(),
        is_local: true,
        created: now,
        expires: Some(now.after(LIFETIME)),
        ..Token::default()
    };

    Change::Create(Object::Token(token), Some(Secret(secret.into())))
}

/// The key of the voucher with this secret, unless it has expired or was used.
pub fn find(view: &View, secret: &str) -> Option<Key> {
    let key = Kind::Token.key(accessor(secret));
    let token = view.acl(Tenant::DEFAULT).get(key.clone())?.token()?;

    (token.digest == digest(secret) && view.time() < token.expires?).then_some(key)
}

fn accessor(secret: &str) -> Uuid {
    Uuid::from_u128(digest(&format!("voucher {secret}")).0[0])
}
