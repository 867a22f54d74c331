//! The tokens that an admitted machine gets. No two machines share one, so each machine's access can end on its own.

use catalog::View;
use catalog::acl::NewObject;
use model::acl::{
    Admission, GLOBAL_MANAGEMENT, Grant, Identity, InvitedRole, IssuedToken, Kind, Links, Object,
    Policy, Secret, Templated, Token, TokenPurpose,
};
use model::{Folded, Tenant};
use uuid::Uuid;

/// Creates the policy and the tokens for an admission, and lists them in it.
///
/// `earlier` is the same machine's previous admission. Its tokens keep their secrets, which running programs use.
/// `home` is the value of [`Token::home`].
pub(super) fn issue(
    view: &View,
    admission: &mut Admission,
    earlier: Option<&Admission>,
    datacenter: &str,
    home: &str,
) -> Vec<NewObject> {
    let mut objects = Vec::new();

    if admission.grant.role == InvitedRole::Agent {
        let policy = policy_of_user(&admission.name, datacenter);
        admission.policy = Some(policy.id);
        objects.push(NewObject { object: Object::Policy(policy), secret: None });
    }

    for purpose in purposes(&admission.grant) {
        let kept = earlier.and_then(|it| accessor(it, purpose).zip(secret(view, it, purpose)));
        let (accessor, secret) =
            kept.unwrap_or_else(|| (Uuid::new_v4(), Uuid::new_v4().to_string()));

        let token = Token {
            accessor,
            description: describe(admission, purpose).into(),
            links: links(admission, purpose, datacenter),
            home: home.into(),
            created: admission.created,
            ..Token::default()
        };
        admission.tokens.push(IssuedToken { purpose, accessor });
        objects
            .push(NewObject { object: Object::Token(token), secret: Some(Secret(secret.into())) });
    }
    objects
}

/// The secret of one of a machine's tokens, if that token exists.
pub(super) fn secret(view: &View, admission: &Admission, purpose: TokenPurpose) -> Option<String> {
    let secret = view.secret_of(Tenant::DEFAULT, accessor(admission, purpose)?).ok()??;
    Some(secret.0.to_string())
}

/// Whether nobody has deleted any of a machine's tokens.
pub(super) fn are_intact(view: &View, admission: &Admission) -> bool {
    let objects = view.acl(Tenant::DEFAULT);
    admission.tokens.iter().all(|token| objects.get(Kind::Token.key(token.accessor)).is_some())
}

fn accessor(admission: &Admission, purpose: TokenPurpose) -> Option<Uuid> {
    admission.tokens.iter().find(|token| token.purpose == purpose).map(|token| token.accessor)
}

fn purposes(grant: &Grant) -> Vec<TokenPurpose> {
    // The founder of a datacenter creates its tokens there.
    if grant.role == InvitedRole::Datacenter {
        return Vec::new();
    }

    let mut purposes = vec![TokenPurpose::User];

    if grant.role != InvitedRole::Operator {
        purposes.extend([TokenPurpose::Agent, TokenPurpose::Dns]);
    }
    if !grant.services.is_empty() {
        purposes.push(TokenPurpose::Services);
    }
    if grant.is_load_balancer {
        purposes.push(TokenPurpose::LoadBalancer);
    }
    purposes
}

fn links(admission: &Admission, purpose: TokenPurpose, datacenter: &str) -> Links {
    let services = admission.grant.services.iter().map(|it| identity(it, datacenter)).collect();
    let nodes = vec![identity(&admission.name, datacenter)];
    let reading = vec![Templated { template: "builtin/dns".into(), ..Templated::default() }];

    match (purpose, admission.grant.role) {
        // A server stores all secrets anyway, and its user must be able to invite once the first server is lost.
        (
            TokenPurpose::User,
            InvitedRole::Server | InvitedRole::Operator | InvitedRole::Datacenter,
        ) => Links { policies: vec![GLOBAL_MANAGEMENT], ..Links::default() },
        (TokenPurpose::User, InvitedRole::Agent) => {
            let policies = Vec::from_iter(admission.policy);
            Links { policies, services, templated: reading, ..Links::default() }
        }
        (TokenPurpose::Agent, _) => Links { nodes, ..Links::default() },
        (TokenPurpose::Services, _) => Links { services, ..Links::default() },
        (TokenPurpose::Dns | TokenPurpose::LoadBalancer, _) => {
            Links { templated: reading, ..Links::default() }
        }
    }
}

fn identity(name: &str, datacenter: &str) -> Identity {
    Identity { name: Folded::new(name).as_str().into(), datacenters: vec![datacenter.into()] }
}

/// Lets the user of a client agent run `reload`, `maint` or `leave` on that agent, and on no other.
fn policy_of_user(node: &str, datacenter: &str) -> Policy {
    let id = Uuid::new_v4();
    let rules = ["agent", "node"].map(|it| format!("{it} \"{node}\" {{ policy = \"write\" }}\n"));

    Policy {
        id,
        name: format!("invited-node-{id}").into(),
        description: format!("Controls the agent of {node}").into(),
        rules: rules.concat().into(),
        datacenters: vec![datacenter.into()],
    }
}

fn describe(admission: &Admission, purpose: TokenPurpose) -> String {
    let holder = match purpose {
        TokenPurpose::User if admission.grant.role == InvitedRole::Agent => "User",
        TokenPurpose::User => "Operator",
        TokenPurpose::Agent => "Agent",
        TokenPurpose::Dns => "DNS",
        TokenPurpose::Services => "Services",
        TokenPurpose::LoadBalancer => "Load balancer",
    };

    format!("{holder} on {}, by invitation {}", admission.name, admission.invitation)
}
