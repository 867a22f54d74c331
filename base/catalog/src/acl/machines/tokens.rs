//! The tokens that a machine gets. No two machines share one, so each machine's access can end on its own.

use super::HeldToken;
use crate::acl::NewObject;
use model::Folded;
use model::Timestamp;
use model::acl::{
    Admission, GLOBAL_MANAGEMENT, Grant, Identity, InvitationId, InvitedRole, Links, Object,
    Policy, Right, Secret, Templated, Token, TokenPurpose,
};
use uuid::Uuid;

/// What a server supplies for new tokens and policies.
#[derive(Clone, Copy)]
pub struct Mint<'m> {
    /// The datacenter in which the machine's identities apply.
    pub datacenter: &'m str,
    /// The value of [`Token::home`].
    pub home: &'m str,
    /// The time of the log.
    pub now: Timestamp,
    /// Returns a random ID at each call.
    pub random_id: &'m (dyn Fn() -> Uuid + Sync),
}

impl Mint<'_> {
    /// A token with only what the machine's role brings.
    pub(super) fn token(self, admission: &Admission, purpose: TokenPurpose) -> NewToken {
        let token = Token {
            accessor: (self.random_id)(),
            description: describe(admission, purpose).into(),
            links: self.links_of_role(admission, purpose),
            home: self.home.into(),
            created: self.now,
            expires: admission.grant.access_ttl.map(|ttl| self.now.after(ttl)),
            ..Token::default()
        };

        NewToken { purpose, token, secret: Some(Secret((self.random_id)().to_string().into())) }
    }

    fn links_of_role(self, admission: &Admission, purpose: TokenPurpose) -> Links {
        let reading = vec![Templated { template: "builtin/dns".into(), ..Templated::default() }];

        match purpose {
            TokenPurpose::User if manages(admission.grant.role) => {
                Links { policies: vec![GLOBAL_MANAGEMENT], ..Links::default() }
            }
            TokenPurpose::User => Links {
                policies: Vec::from_iter(admission.policy),
                templated: reading,
                ..Links::default()
            },
            TokenPurpose::Agent => {
                Links { nodes: vec![self.identity(&admission.name)], ..Links::default() }
            }
            // Templates read with the token of the services, which may have been granted only a policy.
            TokenPurpose::Services | TokenPurpose::Dns | TokenPurpose::LoadBalancer => {
                Links { templated: reading, ..Links::default() }
            }
        }
    }

    fn identity(self, name: &str) -> Identity {
        Identity {
            name: Folded::new(name).as_str().into(),
            datacenters: vec![self.datacenter.into()],
        }
    }

    /// Lets the user of a client agent run `reload`, `maint` or `leave` on that agent, and on no other.
    pub(super) fn policy_of_user(self, node: &str) -> Policy {
        let id = (self.random_id)();
        let rules =
            ["agent", "node"].map(|it| format!("{it} \"{node}\" {{ policy = \"write\" }}\n"));

        Policy {
            id,
            name: format!("invited-node-{id}").into(),
            description: format!("Controls the agent of {node}").into(),
            rules: rules.concat().into(),
            datacenters: vec![self.datacenter.into()],
        }
    }

    /// Gives a token a right, if tokens for its purpose carry such rights.
    pub(super) fn add(self, role: InvitedRole, new: &mut NewToken, right: &Right) {
        let links = &mut new.token.links;
        if !carries(role, new.purpose, right) || has(links, right) {
            return;
        }

        match right {
            Right::Service(name) => links.services.push(self.identity(name)),
            Right::Policy(id) => links.policies.push(*id),
            Right::Group(_) => {}
        }
    }
}

/// A token that is about to be written.
pub(super) struct NewToken {
    pub purpose: TokenPurpose,
    pub token: Token,
    /// `None` if the stored token is only updated.
    pub secret: Option<Secret>,
}

impl NewToken {
    /// A stored token, to be changed.
    pub fn from_held(held: HeldToken<'_>) -> NewToken {
        NewToken { purpose: held.purpose, token: held.token.clone(), secret: None }
    }

    /// Takes a right away, in whichever form `acl token update` may have given it.
    pub fn remove(&mut self, right: &Right) {
        let links = &mut self.token.links;

        match right {
            Right::Service(name) => {
                links.services.retain(|it| !Folded::same(&it.name, name));
                links
                    .templated
                    .retain(|it| !(is_service_identity(it) && Folded::same(&it.name, name)));
            }
            Right::Policy(id) => links.policies.retain(|linked| linked != id),
            Right::Group(_) => {}
        }
    }

    pub fn into_object(self) -> NewObject {
        NewObject { object: Object::Token(self.token), secret: self.secret }
    }
}

/// The purposes for which a machine with this grant has tokens.
pub(super) fn purposes(grant: &Grant) -> Vec<TokenPurpose> {
    // The founder of a datacenter creates its tokens there.
    if grant.role == InvitedRole::Datacenter {
        return Vec::new();
    }
    if grant.role.is_remote() {
        return vec![TokenPurpose::User];
    }

    let mut purposes = vec![TokenPurpose::User, TokenPurpose::Agent, TokenPurpose::Dns];
    if grant.rights().any(|right| right.is_link()) {
        purposes.push(TokenPurpose::Services);
    }
    if grant.is_load_balancer {
        purposes.push(TokenPurpose::LoadBalancer);
    }
    purposes
}

/// Whether the user of such a machine has a management token.
///
/// A server stores all secrets anyway, and its user must be able to invite once the first server is lost.
fn manages(role: InvitedRole) -> bool {
    matches!(role, InvitedRole::Server | InvitedRole::Operator | InvitedRole::Datacenter)
}

/// Whether a granted right goes to the token for this purpose.
///
/// The tokens of DNS and of the load balancer answer anonymous clients, so no grant may widen them.
pub(super) fn carries(role: InvitedRole, purpose: TokenPurpose, right: &Right) -> bool {
    match purpose {
        _ if !right.is_link() => false,
        TokenPurpose::Services => true,
        TokenPurpose::User => matches!(right, Right::Policy(_)) || !manages(role),
        TokenPurpose::Agent | TokenPurpose::Dns | TokenPurpose::LoadBalancer => false,
    }
}

/// Whether these links include a right.
pub(super) fn has(links: &Links, right: &Right) -> bool {
    rights_in(links).any(|linked| linked == *right)
}

/// The rights of a token, apart from what its machine's role brings.
pub(super) fn granted_to(record: &Admission, held: HeldToken<'_>) -> Vec<Right> {
    let mut rights = Vec::from_iter(rights_in(&held.token.links));

    if let Some(own_policy) = record.policy {
        rights.retain(|right| *right != Right::Policy(own_policy));
    }
    if held.purpose == TokenPurpose::User && manages(record.grant.role) {
        rights.retain(|right| *right != Right::Policy(GLOBAL_MANAGEMENT));
    }
    rights
}

fn rights_in(links: &Links) -> impl Iterator<Item = Right> {
    let templated = links.templated.iter().filter(|it| is_service_identity(it)).map(|it| &it.name);
    let names = links.services.iter().map(|it| &it.name).chain(templated);
    let services = names.map(|name| Right::Service(Folded::new(name).as_str().into()));

    services.chain(links.policies.iter().copied().map(Right::Policy))
}

fn is_service_identity(templated: &Templated) -> bool {
    templated.template == *"builtin/service"
}

fn describe(admission: &Admission, purpose: TokenPurpose) -> String {
    let holder = match purpose {
        TokenPurpose::User if manages(admission.grant.role) => "Operator",
        TokenPurpose::User => "User",
        TokenPurpose::Agent => "Agent",
        TokenPurpose::Dns => "DNS",
        TokenPurpose::Services => "Services",
        TokenPurpose::LoadBalancer => "Load balancer",
    };

    if admission.invitation == InvitationId::default() {
        format!("{holder} on {}", admission.name)
    } else {
        format!("{holder} on {}, by invitation {}", admission.name, admission.invitation)
    }
}
