//! Converts invitations, admissions and their changes to and from their messages.

use super::digest;
use crate::acl::{InvitationChange, NewObject, Redemption};
use crate::format::error::Fault;
use crate::format::wire::{acl as wire, optional_uuid, strings, text_list, uuid, uuid_bytes};
use model::acl::{
    Admission, Grant, Invitation, InvitationId, InvitedRole, IssuedToken, Key, Secret, TokenPurpose,
};
use model::{Index, Timestamp};

impl From<&InvitationChange> for wire::InvitationChange {
    fn from(change: &InvitationChange) -> Self {
        match change {
            InvitationChange::Redeem(redemption) => Self::Redeem(Box::new(wire::Redemption {
                admission: Some((&redemption.admission).into()),
                objects: redemption.objects.iter().map(Into::into).collect(),
                checked_at: redemption.checked_at.0,
            })),
            InvitationChange::Revoke(id) => Self::Revoke(id.0),
            InvitationChange::SetAbsent { key, unchanged, since } => {
                Self::SetAbsent(wire::Cleanup {
                    key: key.0.to_string(),
                    unchanged: unchanged.0,
                    absent_since: since.map(|time| time.0),
                })
            }
            InvitationChange::Forget { key, unchanged } => Self::Forget(wire::Cleanup {
                key: key.0.to_string(),
                unchanged: unchanged.0,
                absent_since: None,
            }),
        }
    }
}

impl TryFrom<wire::InvitationChange> for InvitationChange {
    type Error = Fault;

    fn try_from(change: wire::InvitationChange) -> Result<Self, Fault> {
        Ok(match change {
            wire::InvitationChange::Redeem(it) => Self::Redeem(Box::new(Redemption {
                admission: it.admission.unwrap_or_default().try_into()?,
                objects: it.objects.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
                checked_at: Index(it.checked_at),
            })),
            wire::InvitationChange::Revoke(id) => Self::Revoke(InvitationId(id)),
            wire::InvitationChange::SetAbsent(it) => Self::SetAbsent {
                key: Key(it.key.into()),
                unchanged: Index(it.unchanged),
                since: it.absent_since.map(Timestamp),
            },
            wire::InvitationChange::Forget(it) => {
                Self::Forget { key: Key(it.key.into()), unchanged: Index(it.unchanged) }
            }
        })
    }
}

impl From<&NewObject> for wire::NewObject {
    fn from(NewObject { object, secret }: &NewObject) -> Self {
        Self { object: Some(object.into()), secret: secret.as_ref().map(|it| it.0.to_string()) }
    }
}

impl TryFrom<wire::NewObject> for NewObject {
    type Error = Fault;

    fn try_from(new: wire::NewObject) -> Result<Self, Fault> {
        Ok(Self {
            object: new.object.unwrap_or_default().try_into()?,
            secret: new.secret.map(|text| Secret(text.into())),
        })
    }
}

impl From<&Grant> for wire::Grant {
    fn from(grant: &Grant) -> Self {
        Self {
            role: grant.role.number().into(),
            services: strings(&grant.services),
            datacenter: grant.datacenter.to_string(),
            is_load_balancer: grant.is_load_balancer,
        }
    }
}

impl TryFrom<wire::Grant> for Grant {
    type Error = Fault;

    fn try_from(grant: wire::Grant) -> Result<Self, Fault> {
        Ok(Self {
            role: InvitedRole::from_number(grant.role).ok_or(Fault::Unknown("invited role"))?,
            services: text_list(grant.services),
            datacenter: grant.datacenter.into(),
            is_load_balancer: grant.is_load_balancer,
        })
    }
}

impl From<&Invitation> for wire::Invitation {
    fn from(it: &Invitation) -> Self {
        Self {
            id: it.id.0,
            digest: it.digest.to_vec(),
            description: it.description.to_string(),
            grant: Some((&it.grant).into()),
            created: it.created.0,
            expires: it.expires.map(|time| time.0),
            revoked: it.revoked.map(|time| time.0),
            max_uses: it.max_uses,
            uses: it.uses,
            last_used: it.last_used.map(|time| time.0),
            last_used_by: it.last_used_by.to_string(),
            lineage: strings(&it.lineage),
        }
    }
}

impl TryFrom<wire::Invitation> for Invitation {
    type Error = Fault;

    fn try_from(it: wire::Invitation) -> Result<Self, Fault> {
        Ok(Self {
            id: InvitationId(it.id),
            digest: digest(it.digest)?,
            description: it.description.into(),
            grant: it.grant.unwrap_or_default().try_into()?,
            created: Timestamp(it.created),
            expires: it.expires.map(Timestamp),
            revoked: it.revoked.map(Timestamp),
            max_uses: it.max_uses,
            uses: it.uses,
            last_used: it.last_used.map(Timestamp),
            last_used_by: it.last_used_by.into(),
            lineage: text_list(it.lineage),
        })
    }
}

impl From<&Admission> for wire::Admission {
    fn from(it: &Admission) -> Self {
        Self {
            name: it.name.to_string(),
            digest: it.digest.to_vec(),
            invitation: it.invitation.0,
            grant: Some((&it.grant).into()),
            is_ephemeral: it.is_ephemeral,
            created: it.created.0,
            predecessor: it.predecessor.as_ref().map(uuid_bytes),
            tokens: it.tokens.iter().map(Into::into).collect(),
            policy: it.policy.as_ref().map(uuid_bytes),
            absent_since: it.absent_since.map(|time| time.0),
        }
    }
}

impl TryFrom<wire::Admission> for Admission {
    type Error = Fault;

    fn try_from(it: wire::Admission) -> Result<Self, Fault> {
        Ok(Self {
            name: it.name.into(),
            digest: digest(it.digest)?,
            invitation: InvitationId(it.invitation),
            grant: it.grant.unwrap_or_default().try_into()?,
            is_ephemeral: it.is_ephemeral,
            created: Timestamp(it.created),
            predecessor: optional_uuid(it.predecessor.as_ref())?,
            tokens: it.tokens.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            policy: optional_uuid(it.policy.as_ref())?,
            absent_since: it.absent_since.map(Timestamp),
        })
    }
}

impl From<&IssuedToken> for wire::IssuedToken {
    fn from(token: &IssuedToken) -> Self {
        let purpose = match token.purpose {
            TokenPurpose::User => 1,
            TokenPurpose::Agent => 2,
            TokenPurpose::Dns => 3,
            TokenPurpose::Services => 4,
            TokenPurpose::LoadBalancer => 5,
        };
        Self { purpose, accessor: uuid_bytes(&token.accessor) }
    }
}

impl TryFrom<wire::IssuedToken> for IssuedToken {
    type Error = Fault;

    fn try_from(token: wire::IssuedToken) -> Result<Self, Fault> {
        let purpose = match token.purpose {
            1 => TokenPurpose::User,
            2 => TokenPurpose::Agent,
            3 => TokenPurpose::Dns,
            4 => TokenPurpose::Services,
            5 => TokenPurpose::LoadBalancer,
            _ => return Err(Fault::Unknown("purpose of a token")),
        };
        Ok(Self { purpose, accessor: uuid(&token.accessor)? })
    }
}
