//! Plans a change on a view and writes it, with the limits on the numbers of objects.

use super::super::error::invalid_uuid;
use super::{admit, shape};
use catalog::acl::{Change, Directory, Stored};
use catalog::{Authorizer, View};
use http::StatusCode;
use model::Timestamp;
use model::acl::{Key, Kind, Object, Secret};
use rutter_core::{Consistency, WriteError};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use uuid::Uuid;
use uuid::fmt::Hyphenated;

/// The most tokens, besides those of admitted machines. Creating one more is rejected.
const MAX_TOKENS: usize = 100_000;

/// The most objects of each other kind.
const MAX_OTHER_OBJECTS: usize = 10_000;

/// The longest description, in bytes.
const MAX_DESCRIPTION_BYTES: usize = 16 << 10;

/// How often a write is planned while other writes make its conditions fail.
const MAX_ATTEMPTS: usize = 4;

/// A view as the caller sees it.
pub struct Scope<'v> {
    pub view: &'v View,
    pub auth: Authorizer,
    pub objects: Directory<'v>,
    /// The time of the request, or that of the log if it is later.
    pub now: Timestamp,
}

impl<'v> Scope<'v> {
    /// The scope of a request.
    pub fn of(view: &'v View, call: &Call) -> Scope<'v> {
        let auth = view.authorizer(&call.token);
        Scope {
            view,
            objects: view.acl(auth.tenant()),
            auth,
            now: call.token.time().max(view.time()),
        }
    }

    /// Rejects the request unless the caller may read ACLs.
    pub fn must_read(&self) -> Result<(), Problem> {
        Problem::unless(self.auth.acl_read(), "acl:read", "")
    }

    /// Rejects the request unless the caller may manage ACLs.
    pub fn must_write(&self) -> Result<(), Problem> {
        Problem::unless(self.auth.acl_write(), "acl:write", "")
    }

    /// Whether an object is anything but a token that has expired.
    pub fn is_valid(&self, object: &Object) -> bool {
        !matches!(object, Object::Token(token) if token.expires.is_some_and(|end| end <= self.now))
    }

    /// The object with an id from a request, unless it has expired.
    pub fn find(&self, kind: Kind, id: &str) -> Result<Option<&'v Stored>, Problem> {
        if kind != Kind::AuthMethod && uuid(id).is_none() {
            let noun = noun(kind);
            let why = invalid_uuid(id);
            return Err(Problem::Invalid(format!("failed acl {noun} lookup: index error: {why}")));
        }
        Ok(self.objects.get(kind.key(id)).filter(|row| self.is_valid(row)))
    }

    /// The policy, role or binding rule that a `PUT` replaces; `None` without an id. `title` begins a sentence.
    pub fn to_update(
        &self,
        kind: Kind,
        title: &str,
        id: &str,
    ) -> Result<Option<&'v Object>, Problem> {
        if id.is_empty() {
            return Ok(None);
        }
        let id = uuid(id).ok_or_else(|| Problem::Invalid(format!("{title} ID invalid UUID")))?;
        match self.objects.get(kind.key(id)) {
            Some(row) => Ok(Some(&row.claim)),
            None => Err(Problem::Invalid(format!("cannot find {} {id}", noun(kind)))),
        }
    }

    /// Rejects a policy or a role whose name is that of another.
    pub fn check_name(
        &self,
        key: &Key,
        kind: Kind,
        name: &str,
        is_new: bool,
    ) -> Result<(), Problem> {
        if self.objects.named(kind, name).is_none_or(|holder| holder.key() == *key) {
            return Ok(());
        }
        let title = if kind == Kind::Role { "Role" } else { "Policy" };
        let name = gocompat::quote(name);
        Err(Problem::Invalid(match is_new {
            true => format!("Invalid {title}: A {title} with Name {name} already exists"),
            false => format!("Invalid {title}: A {} with name {name} already exists", noun(kind)),
        }))
    }

    /// The change that creates or replaces an object within the limits. A new token needs its secret.
    pub fn put(
        &self,
        mut object: Object,
        is_new: bool,
        secret: Option<Secret>,
    ) -> Result<Change, Stop> {
        let kind = object.kind();
        let noun = noun(object.kind());
        if description(&object).len() > MAX_DESCRIPTION_BYTES {
            let text = format!(
                "the description of the {noun} is longer than {MAX_DESCRIPTION_BYTES} bytes"
            );
            return Err(Problem::TooLarge(text).into());
        }
        if !is_new {
            return Ok(Change::Update(object));
        }
        let most = if kind == Kind::Token { MAX_TOKENS } else { MAX_OTHER_OBJECTS };
        if self.objects.users_have_reached(kind, most) {
            let text =
                format!("the {noun} was not created: {most} are the limit, so delete some first");
            return Err(Problem::Invalid(text).into());
        }

        if let Object::Token(token) = &mut object {
            token.creator = self.auth.accessor();
        }
        Ok(Change::Create(object, secret))
    }

    /// The form of an update that fails unless its object still has this `Hash`. An index would not do, because a copy in
    /// another datacenter has its own.
    fn only_if_unchanged(
        &self,
        change: &Change,
        hash: Option<&str>,
    ) -> Result<Option<Change>, Problem> {
        let (Change::Update(object), Some(hash)) = (change, hash) else { return Ok(None) };

        match self.objects.get(object.key()) {
            Some(row) if shape::row(self.objects, row, None)["Hash"] == hash => {
                Ok(Some(Change::UpdateUnchanged(object.clone(), row.modified)))
            }
            _ => Err(Problem::Own {
                status: StatusCode::CONFLICT,
                code: "Changed",
                text: format!("the {} has changed since you have read it", noun(object.kind())),
            }),
        }
    }

    /// The secret of a token, which an agent may have to fetch.
    pub fn secret(&self, accessor: Uuid) -> Result<Secret, Stop> {
        Ok(self.view.secret_of(self.auth.tenant(), accessor)?.cloned().unwrap_or_default())
    }
}

fn description(object: &Object) -> &str {
    match object {
        Object::Token(token) => &token.description,
        Object::Policy(policy) => &policy.description,
        Object::Role(role) => &role.description,
        Object::AuthMethod(method) => &method.description,
        Object::BindingRule(rule) => &rule.description,
        _ => "",
    }
}

/// The name of a kind in messages.
pub fn noun(kind: Kind) -> String {
    kind.as_str().replace('-', " ")
}

/// Parses a UUID in the form with hyphens.
pub fn uuid(text: &str) -> Option<Uuid> {
    text.parse::<Hyphenated>().ok().map(Hyphenated::into_uuid)
}

/// Evaluates a function on a current view, and fetches the rows that this agent does not hold.
pub async fn evaluate<T>(
    call: &Call,
    mut function: impl FnMut(&Scope) -> Result<T, Stop>,
) -> Result<T, Problem> {
    call.requested_datacenter()?;
    call.evaluate_current(|view| function(&Scope::of(view, call))).await
}

/// Writes the change that `plan` returns, and returns it.
pub async fn commit(
    call: &Call,
    mut plan: impl FnMut(&Scope) -> Result<Change, Stop>,
) -> Result<Change, Problem> {
    let access = call.access()?;
    for _ in 0..MAX_ATTEMPTS {
        let (change, conditional, auth) = evaluate(call, |scope| {
            let change = plan(scope)?;
            let conditional = scope.only_if_unchanged(&change, call.query.given("if-hash"))?;
            Ok((change, conditional, scope.auth.clone()))
        })
        .await?;

        let write = |change| call.change_acl(&access, &auth, change);
        let mut written = write(conditional.clone().unwrap_or_else(|| change.clone())).await;

        // A server of 0.3 cannot test the condition, which then holds only for the view above.
        let is_too_new = matches!(written, Err(Problem::Write(WriteError::Unsupported(_))));
        if is_too_new && conditional.is_some() {
            written = write(change.clone()).await;
        }
        if written? {
            return Ok(change);
        }
    }
    Err(Problem::invalid("other requests changed the same objects; nothing was written, try again"))
}

/// The response to a change: the object as it was written, or `true` for a removal. `secret` is that of an updated
/// token.
pub async fn respond(
    call: &Call,
    change: Change,
    secret: Option<Secret>,
) -> Result<Answer, Problem> {
    let is_bootstrap = matches!(change, Change::Bootstrap { .. });
    let (object, secret) = match change {
        Change::Create(object, secret) => (object, secret),
        Change::Update(object) | Change::UpdateUnchanged(object, _) => (object, secret),
        Change::Bootstrap { token, secret, .. } => (Object::Token(token), Some(secret)),
        Change::Remove(_) | Change::Invitation(_) => {
            super::primary::copied(call, change.key(), None).await;
            return Ok(Answer::json(&true));
        }
    };
    super::primary::copied(call, object.key(), Some(&object)).await;
    // The write has happened, so the client gets its secret even if the leader is lost now.
    let reader = &call.requested_datacenter()?.reader;
    let view = reader.current(Consistency::Default).await.unwrap_or_else(|_| reader.view());
    let objects = Scope::of(&view, call).objects;
    let (created, modified) = match objects.get(object.key()) {
        Some(row) => (row.created, row.modified),
        None => (view.index(), view.index()),
    };
    let mut shape = shape::object(objects, &object, created, modified, secret.as_ref());
    if is_bootstrap {
        shape["ID"] = shape["SecretID"].clone();
    }
    Ok(Answer::json(&shape))
}

/// Handles the `DELETE` of an object that `check` may protect. `what` is missing if the path has no id.
pub async fn delete(
    call: &Call,
    kind: Kind,
    what: &str,
    check: impl Fn(&Scope, &Object) -> Result<(), Problem>,
) -> Result<Answer, Problem> {
    admit(call)?;
    let id = call.required_name(what)?;
    let plan = |scope: &Scope| {
        scope.must_write()?;
        let absent = || Problem::Absent(format!("Cannot find {} to delete", noun(kind)));
        let row = scope.find(kind, &id)?.ok_or_else(absent)?;
        check(scope, row)?;
        Ok(Change::Remove(row.key()))
    };
    respond(call, commit(call, plan).await?, None).await
}

/// Handles a `PUT` that needs the right to manage ACLs.
pub async fn write(
    call: &Call,
    plan: impl Fn(&Scope) -> Result<Change, Stop>,
) -> Result<Answer, Problem> {
    let change = commit(call, |scope| {
        scope.must_write()?;
        plan(scope)
    });
    respond(call, change.await?, None).await
}
