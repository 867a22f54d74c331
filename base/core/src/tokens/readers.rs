//! Chooses the token of everything that reads the catalog inside an agent. Decision 0092.
//!
//! The choice never depends on what a token may do. Otherwise a permission for others could take one from a reader.

use super::{AgentTokens, Present, TokenUse};
use catalog::{Authorizer, Token, View};
use uuid::Uuid;

/// A part of an agent that reads the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Reader {
    /// A client of the HTTP APIs or of xDS. It may be anybody, so it never gets a token of the machine.
    ApiClient,
    /// DNS, and the HTTP API of Mesos-DNS.
    Dns,
    /// A sink that passes instances on to others, such as a proxy. No grant may widen what those see.
    #[default]
    Sink,
    /// A sink that renders a local file.
    Template,
    /// A watch of the configuration.
    Watch,
    /// A container that has mounted the token for containers.
    Containers,
}

/// The tokens with which a [`Reader`] reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReaderTokens {
    /// The token for services and nodes, and for everything else unless `granted` is set.
    pub registry: Token,
    /// The token with the machine's grants, if the reader gets them and the machine has any.
    pub granted: Option<Token>,
}

impl ReaderTokens {
    /// The token for anything but services and nodes, such as keys.
    pub fn widest(&self) -> &Token {
        self.granted.as_ref().unwrap_or(&self.registry)
    }

    /// Each of the tokens.
    pub fn all(&self) -> impl Iterator<Item = &Token> {
        [&self.registry].into_iter().chain(&self.granted)
    }

    /// What the tokens may read together. Grants only add: a granted policy that denies a service does not hide it.
    pub fn permissions(&self, view: &View) -> Authorizer {
        let of_registry = view.authorizer(&self.registry);
        let granted = self.granted.as_ref().map(|token| view.authorizer(token));

        match granted.filter(|granted| !granted.is_unknown()) {
            Some(granted) if of_registry.reads_registry() => granted.with_registry(),
            Some(granted) => granted,
            None => of_registry,
        }
    }
}

/// What a container wants to do with its token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContainerRequest {
    /// To register an instance, or to maintain one.
    Registration,
    /// Anything else.
    Other,
}

/// The secrets that containers get in place of the machine's tokens, and that only this agent accepts.
///
/// The token of the machine's services also has its granted policies, so containers must not learn it. Each secret is
/// derived from the token whose rights it brings. So it survives a restart, and ends when that token is replaced.
#[derive(Debug, Default)]
pub(super) struct ContainerSecrets {
    /// It stays valid after the machine's first grant, because a program may read its token only once.
    reading: Option<Token>,
    registering: Option<Token>,
}

impl ContainerSecrets {
    pub(super) fn of(present: &Present) -> ContainerSecrets {
        let Some(reading) = present.reading_token_of_machine() else {
            return ContainerSecrets::default();
        };

        ContainerSecrets {
            reading: Some(derive(reading)),
            registering: present.configured(TokenUse::Registration).map(derive),
        }
    }
}

fn derive(token: &Token) -> Token {
    let digest = catalog::acl::digest(&format!("containers {}", token.secret().0));

    Token::new(&Uuid::from_u128(digest.0[0]).to_string())
}

fn is_same(known: Option<&Token>, presented: &Token) -> bool {
    known.is_some_and(|known| known.digest() == presented.digest())
}

impl Present {
    fn configured(&self, of: TokenUse) -> Option<&Token> {
        Some(&self.tokens[of as usize]).filter(|token| !token.is_anonymous())
    }

    /// The token that a joined machine has got for DNS. It reads all services and nodes, on a server too, and no grant
    /// widens it. An agent that was configured by hand has none, because its operator has chosen each token for one purpose.
    fn reading_token_of_machine(&self) -> Option<&Token> {
        if self.is_joined { self.configured(TokenUse::Dns) } else { None }
    }
}

impl AgentTokens {
    /// The tokens of a reader. `own` is the token that its block or its request names, or else the anonymous token.
    pub fn choose(&self, reader: Reader, own: &Token) -> ReaderTokens {
        if !own.is_anonymous() {
            return ReaderTokens { registry: own.clone(), granted: None };
        }

        let present = self.0.borrow();
        let default = present.configured(TokenUse::Default);
        let of_services = present.configured(TokenUse::Registration);

        let (registry, granted) = match (reader, present.reading_token_of_machine()) {
            (Reader::ApiClient, _) => (default, None),
            (Reader::Dns | Reader::Sink | Reader::Containers, reading @ Some(_)) => (reading, None),
            (Reader::Template | Reader::Watch, reading @ Some(_)) => (reading, of_services),
            (Reader::Dns, None) => (present.configured(TokenUse::Dns).or(default), None),
            (Reader::Sink | Reader::Template | Reader::Watch, None) => (default, None),
            (Reader::Containers, None) => (of_services, None),
        };
        ReaderTokens { registry: registry.cloned().unwrap_or_default(), granted: granted.cloned() }
    }

    /// The token with which a reader that names none reads services and nodes.
    pub fn of_reader(&self, reader: Reader) -> Token {
        self.choose(reader, &Token::default()).registry
    }

    /// Whether a grant for this machine would reach a reader, so that an error may advise one.
    pub fn reads_with_grants(&self, reader: Reader, own: &Token) -> bool {
        own.is_anonymous()
            && matches!(reader, Reader::Template | Reader::Watch)
            && self.0.borrow().reading_token_of_machine().is_some()
    }

    /// The token to give to containers; the anonymous one if there is none.
    pub fn for_containers(&self) -> Token {
        let derived = {
            let ContainerSecrets { reading, registering } = &self.0.borrow().containers;
            registering.clone().or_else(|| reading.clone())
        };

        derived.unwrap_or_else(|| self.of_reader(Reader::Containers))
    }

    /// Whether this token stands in for the machine's tokens, so that [`AgentTokens::behind_containers`] must replace it.
    pub fn is_of_containers(&self, presented: &Token) -> bool {
        let ContainerSecrets { reading, registering } = &self.0.borrow().containers;

        is_same(reading.as_ref(), presented) || is_same(registering.as_ref(), presented)
    }

    /// The token that serves a request with a token [of containers](AgentTokens::is_of_containers).
    pub fn behind_containers(
        &self,
        presented: &Token,
        request: ContainerRequest,
        view: &View,
    ) -> Token {
        let reading = self.of_reader(Reader::Containers);
        let may_register = is_same(self.0.borrow().containers.registering.as_ref(), presented);

        // An operator may have put a management token in the place of the DNS token, and containers must not get that.
        let is_too_powerful = view.authorizer(&reading).acl_read();

        if may_register && (request == ContainerRequest::Registration || is_too_powerful) {
            self.get(TokenUse::Registration)
        } else if is_too_powerful {
            // No server knows it, so the request is refused.
            presented.clone()
        } else {
            reading
        }
    }
}

#[cfg(test)]
mod tests;
