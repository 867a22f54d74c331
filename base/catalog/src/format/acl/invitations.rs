//! Converts invitations, admissions and their changes to and from their messages.

use super::{digest, ids};
use crate::acl::{Amendment, InvitationChange, NewObject, Redemption};
use crate::format::error::Fault;
use crate::format::wire::routes::parse;
use crate::format::wire::{acl as wire, optional_uuid, strings, text_list, uuid, uuid_bytes};
use model::acl::{
    AccessEnd, Admission, Contact, EndCause, Grant, Invitation, InvitationId, InvitedRole,
    IssuedToken, Key, Revocation, Right, Secret, TokenPurpose,
};
use model::{Index, Nanos, Timestamp};

impl From<&InvitationChange> for wire::InvitationChange {
    fn from(change: &InvitationChange) -> Self {
        match change {
            InvitationChange::Redeem(redemption) => Self::Redeem(Box::new(wire::Redemption {
                admission: Some((&redemption.admission).into()),
                objects: redemption.objects.iter().map(Into::into).collect(),
                checked_at: redemption.checked_at.0,
            })),
            InvitationChange::Amend(amendment) => Self::Amend(Box::new(wire::Amendment {
                admission: Some((&amendment.admission).into()),
                objects: amendment.objects.iter().map(Into::into).collect(),
                removals: amendment.removals.iter().map(|key| key.0.to_string()).collect(),
                checked_at: amendment.checked_at.0,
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
            wire::InvitationChange::Amend(it) => Self::Amend(Box::new(Amendment {
                admission: it.admission.unwrap_or_default().try_into()?,
                objects: it.objects.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
                removals: it.removals.into_iter().map(|key| Key(key.into())).collect(),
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
            policies: grant.policies.iter().map(uuid_bytes).collect(),
            groups: grant.groups.iter().map(ToString::to_string).collect(),
            access_ttl_ns: grant.access_ttl.map(|ttl| ttl.0),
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
            policies: ids(&grant.policies)?,
            groups: grant.groups.iter().map(|name| parse(name)).collect::<Result<_, _>>()?,
            access_ttl: grant.access_ttl_ns.map(Nanos),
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
            creator: it.creator.as_ref().map(uuid_bytes),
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
            creator: optional_uuid(it.creator.as_ref())?,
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
            revocations: it.revocations.iter().map(Into::into).collect(),
            end: it.end.map(Into::into),
            contact: it.contact.as_ref().map(Into::into),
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
            revocations: it
                .revocations
                .into_iter()
                .map(TryInto::try_into)
                .collect::<Result<_, _>>()?,
            end: it.end.map(TryInto::try_into).transpose()?,
            contact: it.contact.map(Into::into),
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

impl From<&Revocation> for wire::Revocation {
    fn from(Revocation { right, time }: &Revocation) -> Self {
        let timed = Self { time: time.0, ..Self::default() };

        match right {
            Right::Service(name) => Self { service: name.to_string(), ..timed },
            Right::Policy(id) => Self { policy: Some(uuid_bytes(id)), ..timed },
            Right::Group(group) => Self { group: Some(group.to_string()), ..timed },
        }
    }
}

impl TryFrom<wire::Revocation> for Revocation {
    type Error = Fault;

    fn try_from(it: wire::Revocation) -> Result<Self, Fault> {
        let right = match (it.policy, it.group) {
            (Some(id), _) => Right::Policy(uuid(&id)?),
            (None, Some(group)) => Right::Group(parse(&group)?),
            (None, None) => Right::Service(it.service.into()),
        };
        Ok(Self { right, time: Timestamp(it.time) })
    }
}

impl From<AccessEnd> for wire::AccessEnd {
    fn from(end: AccessEnd) -> Self {
        let cause = match end.cause {
            EndCause::Removed => 1,
            EndCause::Retired => 2,
            EndCause::Absent => 3,
        };
        Self { cause, time: end.time.0 }
    }
}

impl TryFrom<wire::AccessEnd> for AccessEnd {
    type Error = Fault;

    fn try_from(end: wire::AccessEnd) -> Result<Self, Fault> {
        let cause = match end.cause {
            1 => EndCause::Removed,
            2 => EndCause::Retired,
            3 => EndCause::Absent,
            _ => return Err(Fault::Unknown("end of a machine's access")),
        };
        Ok(Self { cause, time: Timestamp(end.time) })
    }
}

impl From<&Contact> for wire::Contact {
    fn from(contact: &Contact) -> Self {
        Self { time: contact.time.0, version: contact.version.to_string() }
    }
}

impl From<wire::Contact> for Contact {
    fn from(contact: wire::Contact) -> Self {
        Self { time: Timestamp(contact.time), version: contact.version.into() }
    }
}
