//! Creates, changes, clones and deletes tokens.

use super::super::json::FieldPath;
use super::body::{self, Need};
use super::primary;
use super::scope::{self, Scope, uuid};
use super::{forbidden, links};
use catalog::acl::Change;
use gocompat::json::Json;
use gocompat::{duration, quote};
use model::acl::{ANONYMOUS, Kind, Links, Object, Secret, Token};
use model::{Nanos, Text, Timestamp};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use uuid::Uuid;

/// The shortest time for which a token can be valid.
pub const MIN_TTL: Nanos = Nanos::seconds(1);

/// The ids and secrets with this prefix are those of built-in objects.
const RESERVED: &str = "00000000-0000-0000-0000-0000000000";

const DECODING_FAILED: &str = "Token decoding failed";

/// A token in a body.
#[derive(Default)]
pub(super) struct Given {
    accessor: Text,
    secret: Text,
    description: Text,
    links: links::Given,
    is_local: bool,
    auth_method: Text,
    ttl: Nanos,
    expires: Option<Timestamp>,
    created: Option<Timestamp>,
}

pub(super) fn decode(json: &Json) -> Result<Given, Problem> {
    let at = FieldPath::root("ACLToken");
    let mut given = Given::default();
    body::members(json, "structs.ACLToken", &mut |key, value| {
        match key {
            "accessorid" => at.text("AccessorID", value, &mut given.accessor)?,
            "secretid" => at.text("SecretID", value, &mut given.secret)?,
            "description" => at.text("Description", value, &mut given.description)?,
            // Consul's own logins set it, and clients send it back. rutter's tokens have only a description.
            "name" => at.text("Name", value, &mut Text::default())?,
            // The same holds for this field, which only a login by OIDC sets.
            "idplogouturl" => at.text("IDPLogoutURL", value, &mut Text::default())?,
            "local" => at.boolean("Local", value, &mut given.is_local)?,
            "authmethod" => at.text("AuthMethod", value, &mut given.auth_method)?,
            "expirationttl" => body::duration(&at, "ExpirationTTL", value, &mut given.ttl)?,
            "createtime" => given.created = time(&at, value).ok().flatten(),
            "expirationtime" => given.expires = time(&at, value)?,
            _ => return given.links.read(&at, key, value),
        }
        Ok(true)
    })?;
    Ok(given)
}

/// A time in RFC 3339; `None` for `null` and for Go's zero time.
fn time(at: &FieldPath, value: &Json) -> Result<Option<Timestamp>, Problem> {
    let mut text = Text::default();
    at.word("ExpirationTime", value, "time.Time", &mut text)?;
    if *value == Json::Null || text == "0001-01-01T00:00:00Z" {
        return Ok(None);
    }
    let wrong =
        |_| Problem::Decode(format!("parsing time {}: it is not in RFC 3339", quote(&text)));
    let time: jiff::Timestamp = text.parse().map_err(wrong)?;
    Ok(Some(Timestamp(u64::try_from(time.as_millisecond()).unwrap_or(0))))
}

/// `PUT /v1/acl/token`.
pub async fn create(mut call: Call) -> Result<Answer, Problem> {
    let given = body::read(&mut call, DECODING_FAILED, Need::Required, decode).await?;
    create_given(call, given).await
}

async fn create_given(mut call: Call, given: Given) -> Result<Answer, Problem> {
    if !given.is_local {
        primary::go(&mut call).await?;
    }
    scope::write(&call, |scope| given.create(scope)).await
}

/// `PUT /v1/acl/token/:accessor` and `PUT /v1/acl/token/:accessor/clone`.
pub async fn put(mut call: Call) -> Result<Answer, Problem> {
    if let Some(id) = call.name().strip_suffix("/clone") {
        let given = body::read(&mut call, DECODING_FAILED, Need::Optional, decode).await?;
        primary::go_for_token(&mut call, id).await?;
        return scope::write(&call, |scope| duplicate(scope, id, &given.description)).await;
    }
    let given = body::read(&mut call, DECODING_FAILED, Need::Required, decode).await?;
    let id = body::id_in_path(&call, &given.accessor, "Token Accessor ID")?;
    if id.is_empty() {
        return create_given(call, given).await;
    }
    primary::go_for_token(&mut call, &id).await?;
    let mut secret = None;
    let change = scope::commit(&call, |scope| {
        scope.must_write()?;
        let accessor =
            uuid(&id).ok_or_else(|| Problem::invalid("AccessorID is not a valid UUID"))?;
        given.update(scope, accessor, secret.insert(scope.secret(accessor)?))
    });
    let change = change.await?;
    scope::respond(&call, change, secret).await
}

/// `DELETE /v1/acl/token/:accessor`.
pub async fn delete(mut call: Call) -> Result<Answer, Problem> {
    let accessor = call.name();
    primary::go_for_token(&mut call, &accessor).await?;
    let check = |scope: &Scope, object: &Object| match object.token().map(|token| token.accessor) {
        Some(ANONYMOUS) => {
            Err(Problem::invalid("Delete operation not permitted on the anonymous token"))
        }
        accessor if accessor == scope.auth.accessor() => {
            Err(Problem::invalid("Deletion of the request's authorization token is not permitted"))
        }
        _ => Ok(()),
    };
    scope::delete(&call, Kind::Token, "token AccessorID", check).await
}

impl Given {
    /// Whether the primary datacenter stores it.
    pub(super) fn is_global(&self) -> bool {
        !self.is_local && self.auth_method.is_empty()
    }

    /// The token with its secret, as another system has issued it.
    pub(super) fn imported(&self, scope: &Scope) -> Result<(Object, Option<Secret>), Stop> {
        let accessor = super::import::id(&self.accessor)?;
        let holder = scope.objects.presented(&catalog::Token::new(&self.secret));
        let key = Kind::Token.key(accessor);
        if holder.map(|it| it.key()) != scope.objects.get(key).map(|it| it.key()) {
            return Err(
                Problem::invalid("a token here has this id or this secret, but not both").into()
            );
        }
        if !self.auth_method.is_empty() {
            super::import::must_have_method(scope, &self.auth_method)?;
        }
        let token = Token {
            accessor,
            description: self.description.clone(),
            links: self.links(scope)?,
            is_local: self.is_local,
            auth_method: self.auth_method.clone(),
            created: self.created.map_or(scope.now, |it| it.min(scope.now)),
            expires: self.expires,
            ..Token::default()
        };
        Ok((Object::Token(token), Some(Secret(self.secret.clone()))))
    }

    fn create(&self, scope: &Scope) -> Result<Change, Stop> {
        let new = |text: &Text, field: &str| match check_id(scope, text) {
            _ if text.is_empty() => Ok(Text::from(Uuid::new_v4().to_string())),
            Ok(()) => Ok(text.clone()),
            Err(why) => Err(Problem::Invalid(format!("Invalid Token: {field} {why}"))),
        };
        let accessor = new(&self.accessor, "AccessorID")?;
        let secret = new(&self.secret, "SecretID")?;
        if accessor.eq_ignore_ascii_case(&secret) {
            return Err(Problem::invalid(
                "Invalid Token: SecretID is the AccessorID, which is public",
            )
            .into());
        }
        let expires = self.expiry(scope.now).map_err(Problem::Invalid)?;
        if !self.auth_method.is_empty() {
            return Err(Problem::invalid("AuthMethod field is disallowed outside of login").into());
        }
        let token = Token {
            accessor: uuid(&accessor).expect("it was checked or generated"),
            description: self.description.clone(),
            links: self.links(scope)?,
            is_local: self.is_local,
            created: scope.now,
            expires,
            ..Token::default()
        };
        scope.put(Object::Token(token), true, Some(Secret(secret)))
    }

    fn expiry(&self, now: Timestamp) -> Result<Option<Timestamp>, String> {
        let end = match (self.ttl.0, self.expires) {
            (0, None) => return Ok(None),
            (..0, _) => {
                return Err(format!(
                    "Token Expiration TTL '{}' should be > 0",
                    duration::format(self.ttl.0)
                ));
            }
            (_, None) => now.after(self.ttl),
            (0, Some(end)) => end,
            (_, Some(_)) => {
                return Err("Token Expiration TTL and Expiration Time cannot both be set".into());
            }
        };
        if end < now {
            return Err("ExpirationTime cannot be before CreateTime".to_owned());
        }
        if end < now.after(MIN_TTL) {
            let least = duration::format(MIN_TTL.0);
            let was = end.0 - now.0;
            return Err(format!(
                "ExpirationTime cannot be less than {least} in the future (was {was}ms)"
            ));
        }
        Ok(Some(end))
    }

    fn update(&self, scope: &Scope, id: Uuid, secret: &Secret) -> Result<Change, Stop> {
        let old = scope.find(Kind::Token, &id.to_string())?.and_then(|row| row.token());
        let old = old.ok_or_else(|| Problem::Invalid(format!("Cannot find token \"{id}\"")))?;
        let unchangeable = if !self.secret.is_empty() && self.secret != secret.0 {
            "Changing a token's SecretID is not permitted".to_owned()
        } else if self.is_local != old.is_local {
            format!("Cannot toggle local mode of {id}")
        } else if !self.auth_method.is_empty() && self.auth_method != old.auth_method {
            format!("Cannot change AuthMethod of {id}")
        } else if self.ttl.0 != 0 || self.expires.is_some_and(|end| Some(end) != old.expires) {
            format!("Cannot change expiration time of {id}")
        } else {
            let description = self.description.clone();
            let links = self.links(scope)?;
            return scope.put(
                Object::Token(Token { description, links, ..old.clone() }),
                false,
                None,
            );
        };
        Err(Problem::Invalid(unchangeable).into())
    }

    fn links(&self, scope: &Scope) -> Result<Links, Problem> {
        let links = self.links.resolve(scope, Kind::Token)?;
        match links.services.iter().find(|service| self.is_local && !service.datacenters.is_empty())
        {
            None => Ok(links),
            Some(service) => Err(Problem::Invalid(format!(
                "Service identity {} cannot specify a list of datacenters on a local token",
                quote(&service.name)
            ))),
        }
    }
}

/// Rejects an accessor or a secret that a client chose. The error continues a sentence about it.
pub(super) fn check_id(scope: &Scope, text: &str) -> Result<(), String> {
    if text.starts_with(RESERVED) {
        return Err(format!("- UUIDs with the prefix \"{RESERVED}\" are reserved"));
    }
    let id = uuid(text).ok_or("- not a valid UUID")?;
    let as_secret = || scope.objects.presented(&catalog::Token::new(text));
    match scope.objects.get(Kind::Token.key(id)).or_else(as_secret) {
        Some(_) => Err("is already in use".to_owned()),
        None => Ok(()),
    }
}

/// The change that creates a token with a random accessor and secret.
pub(super) fn issue(scope: &Scope, token: Token) -> Result<Change, Stop> {
    let token = Token { accessor: Uuid::new_v4(), created: scope.now, ..token };
    scope.put(Object::Token(token), true, Some(Secret(Uuid::new_v4().to_string().into())))
}

fn duplicate(scope: &Scope, id: &str, description: &Text) -> Result<Change, Stop> {
    let old = scope.find(Kind::Token, id)?.and_then(|row| row.token());
    let old = old.ok_or_else(|| forbidden("token does not exist: ACL not found"))?;
    if !old.auth_method.is_empty() {
        return Err(Problem::invalid("Cannot clone a token created from an auth method").into());
    }
    let description = if description.is_empty() { &old.description } else { description }.clone();
    issue(scope, Token { description, ..old.clone() })
}
