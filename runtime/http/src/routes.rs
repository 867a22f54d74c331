//! Tables of endpoints, which dialects declare and tests iterate over.
//!
//! A pattern that ends in `/` matches all paths below it, as in Go's `ServeMux`. The longest match wins.

use crate::admission::Class;
use crate::answer::Answer;
use crate::blocked::Data;
use crate::call::Call;
use crate::problem::Problem;
use crate::read::Read;
use crate::target::Query;
use Verb::{Delete, Get, Options, Post, Put};
use foldhash::quality::RandomState;
use http::HeaderMap;
use rutter_core::BoxFuture;
use std::collections::HashMap;
use std::fmt;
use std::ops::Deref;
use std::sync::OnceLock;

/// A method that an endpoint can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// GET.
    Get,
    /// PUT.
    Put,
    /// POST.
    Post,
    /// DELETE.
    Delete,
    /// OPTIONS, for endpoints with their own response to it. `Allow` lists it for all endpoints.
    Options,
}

impl Verb {
    /// The number of methods.
    pub const COUNT: usize = 5;

    /// The method's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Get => "GET",
            Put => "PUT",
            Post => "POST",
            Delete => "DELETE",
            Options => "OPTIONS",
        }
    }
}

/// The future of a handler.
pub type HandlerFuture = BoxFuture<'static, Result<Answer, Problem>>;

/// The handler of a method.
#[derive(Clone, Copy)]
pub enum Handler {
    /// A read of a view, which supports blocking queries.
    Read(Read),
    /// Any other handler. Reads and lists need a permit if their response was large the last time.
    Act(fn(Call) -> HandlerFuture),
    /// A read whose parameters are in the body, so that its method does not identify it as a read. It needs a
    /// permit like other reads.
    Query(fn(Call) -> HandlerFuture),
    /// Waits for changes outside of the catalog, and acquires its own permits.
    Wait(fn(Call) -> HandlerFuture),
}

/// Validates the query string and headers before the request reaches its handler.
pub type Guard = fn(&Query, &HeaderMap) -> Result<(), Problem>;

/// An endpoint.
pub struct Route {
    /// The path, or with a trailing slash all paths below it. Metrics use it as the endpoint's name. Dialects
    /// that do not route by path put the names of their operations here.
    pub pattern: &'static str,
    /// The priority class of its reads. If it is `Heartbeat`, it applies to all methods.
    pub class: Class,
    /// Its methods, in the order of the `Allow` header.
    pub handlers: &'static [(Verb, Handler)],
    /// Validates requests before they reach a handler.
    pub guard: Guard,
    /// Whether requests reach it whatever their token is, because it needs none or finds its own.
    pub is_open: bool,
    /// Whether it is about the datacenter in `?dc` alone, so that the ACLs of that one decide.
    pub takes_datacenter: bool,
    /// The data of other endpoints that it shows, for any name. It is blocked when those are.
    pub shows: &'static [Data],
}

impl Route {
    /// An endpoint without such a validation.
    pub const fn new(
        pattern: &'static str,
        class: Class,
        handlers: &'static [(Verb, Handler)],
    ) -> Route {
        Route {
            pattern,
            class,
            handlers,
            guard: |_, _| Ok(()),
            is_open: false,
            takes_datacenter: false,
            shows: &[],
        }
    }

    /// The same with [`Route::is_open`].
    pub const fn open(self) -> Route {
        Route { is_open: true, ..self }
    }

    /// The same with [`Route::takes_datacenter`].
    pub const fn with_dc(self) -> Route {
        Route { takes_datacenter: true, ..self }
    }

    /// The same with [`Route::shows`].
    pub const fn showing(self, shows: &'static [Data]) -> Route {
        Route { shows, ..self }
    }

    /// The handler of a method.
    pub fn handler(&self, method: &str) -> Option<(Verb, Handler)> {
        self.handlers.iter().find(|(verb, _)| verb.as_str() == method).copied()
    }

    /// The priority class of a method.
    pub fn class_of(&self, verb: Verb) -> Class {
        match (self.class, verb) {
            (Class::Heartbeat, _) => Class::Heartbeat,
            (class, Get | Options) => class,
            _ => Class::Write,
        }
    }

    /// The value of the `Allow` header.
    pub fn allowed(&self) -> String {
        let methods = self.handlers.iter().map(|(verb, _)| *verb).filter(|verb| *verb != Options);
        let methods = std::iter::once(Options).chain(methods).map(Verb::as_str);
        methods.collect::<Vec<_>>().join(",")
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(self.pattern)
    }
}

/// A route with its position in the table.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint {
    route: &'static Route,
    /// The number of routes before it.
    pub number: usize,
}

impl Endpoint {
    /// Identifies the endpoint among those of all dialects.
    pub fn identity(self) -> usize {
        std::ptr::from_ref(self.route).addr()
    }
}

impl Deref for Endpoint {
    type Target = Route;

    fn deref(&self) -> &Route {
        self.route
    }
}

/// The result of matching a path.
pub enum PathMatch<'p> {
    /// An endpoint, and the rest of the path, still percent-encoded.
    Endpoint(Endpoint, &'p str),
    /// The path matches only with a trailing slash.
    MissingSlash,
    /// There is no endpoint for the path.
    None,
}

/// The endpoints of a dialect.
pub struct Routes {
    table: &'static [Route],
    more: Vec<&'static [Route]>,
    by_pattern: OnceLock<HashMap<&'static str, Endpoint, RandomState>>,
}

impl Routes {
    /// The endpoints of one table.
    pub const fn new(table: &'static [Route]) -> Routes {
        Routes::joined(table, Vec::new())
    }

    /// The endpoints of several tables.
    pub const fn joined(table: &'static [Route], more: Vec<&'static [Route]>) -> Routes {
        Routes { table, more, by_pattern: OnceLock::new() }
    }

    /// All routes, in their order.
    pub fn iter(&self) -> impl Iterator<Item = &'static Route> {
        self.table.iter().chain(self.more.iter().copied().flatten())
    }

    /// The endpoint with exactly this pattern.
    pub fn named(&self, pattern: &str) -> Option<Endpoint> {
        self.by_pattern().get(pattern).copied()
    }

    /// Finds the endpoint for a clean path that is still percent-encoded.
    pub fn find<'p>(&self, path: &'p str) -> PathMatch<'p> {
        let by_pattern = self.by_pattern();
        if let Some(endpoint) = by_pattern.get(path) {
            return PathMatch::Endpoint(*endpoint, "");
        }
        for (at, _) in path.rmatch_indices('/') {
            let (prefix, rest) = path.split_at(at + 1);
            if let Some(endpoint) = by_pattern.get(prefix) {
                return PathMatch::Endpoint(*endpoint, rest);
            }
        }
        match by_pattern.contains_key(format!("{path}/").as_str()) {
            true => PathMatch::MissingSlash,
            false => PathMatch::None,
        }
    }

    fn by_pattern(&self) -> &HashMap<&'static str, Endpoint, RandomState> {
        self.by_pattern.get_or_init(|| {
            let endpoints = self.iter().enumerate();
            endpoints.map(|(number, route)| (route.pattern, Endpoint { route, number })).collect()
        })
    }
}

/// `Handler::Act` for an async function.
#[macro_export]
macro_rules! act {
    ($handler:path) => {
        $crate::routes::Handler::Act(|call| Box::pin($handler(call)))
    };
}

/// `Handler::Wait` for an async function.
#[macro_export]
macro_rules! wait {
    ($handler:path) => {
        $crate::routes::Handler::Wait(|call| Box::pin($handler(call)))
    };
}
