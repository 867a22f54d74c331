//! Determines whether a name is a service, a node or another name in the DNS zone.

use super::options::Options;
use super::{ServiceQuery, own};
use catalog::query::{self, Caller};
use catalog::{IfCached, NodeKey, ServiceKey};
use gocompat::quote;
use model::{Folded, NodeName, ServiceName};
use rutter_core::{Meaning, Names};
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::ReadInput;

/// The object that is explained.
pub enum Subject {
    /// A service, which may not exist.
    Service(ServiceQuery),
    /// A node.
    Node {
        /// The node's name.
        node: String,
        /// The DNS name in the request, if it was one.
        name: Option<String>,
    },
    /// Another name in the DNS zone, or a reverse name.
    Name {
        /// The name.
        name: String,
        /// The default record type.
        default_type: &'static str,
    },
}

/// Resolves a name: a DNS name, a service, `SERVICE@NODE`, `@NODE` or a node. Any other name is treated as a
/// service that does not exist.
///
/// The meaning of a DNS name depends on the record type. The default is SRV, for which most names have a
/// meaning.
pub fn of(input: &ReadInput, options: &Options) -> Result<Subject, Stop> {
    if input.call.query.given("service").is_some() {
        return Ok(service(options, &options.name, options.node.clone()));
    }
    let qtype = options.qtype("SRV").1;
    let names = input.call.names();
    let meant =
        names.as_deref().and_then(|names| Some((names, names.meaning(&options.name, qtype)?)));
    match meant {
        None => plain(input, options),
        Some((names, Meaning::Service { service, tag, datacenter })) => {
            Ok(Subject::Service(of_dns(names, options, service, tag, datacenter)?))
        }
        Some((_, Meaning::Node { node, .. })) => {
            one_node(options, &node)?;
            Ok(Subject::Node { node, name: Some(options.name.clone()) })
        }
        // The name of the zone may also be a service, such as `consul`.
        Some((_, Meaning::Other)) if is_registered(input, options)? => plain(input, options),
        Some((_, other)) => {
            if options.tag.is_some() || options.node.is_some() {
                let text = "Invalid tag or node: the name is neither a service's nor a node's";
                return Err(Problem::bad(text).into());
            }
            if let Meaning::Query(query) = &other {
                hold_rows_of(input, query)?;
            }
            let default_type = if other == Meaning::Reverse { "PTR" } else { "ANY" };
            Ok(Subject::Name { name: options.name.clone(), default_type })
        }
    }
}

/// Fails until this node holds the rows of a prepared query. DNS does not obtain rows for an explanation.
fn hold_rows_of(input: &ReadInput, name: &str) -> IfCached<()> {
    let Ok(found) = query::resolve(input.view, input.tenant(), name)? else { return Ok(()) };
    let caller = Caller {
        token: &input.call.token,
        agent: input.call.context.identity.node_name.as_str(),
        address: Some(input.call.request.peer.ip()),
        near: "",
        connect: false,
        limit: 0,
        random: 0,
    };
    found.execute(&caller).map(drop)
}

/// A service that was not asked for by a DNS name.
fn service(options: &Options, name: &str, node: Option<String>) -> Subject {
    let tag = options.tag.clone();
    Subject::Service(ServiceQuery { service: name.to_owned(), tag, node, name: None })
}

/// Resolves a name that is not a DNS name.
fn plain(input: &ReadInput, options: &Options) -> Result<Subject, Stop> {
    let node = |name: &str| Subject::Node { node: name.to_owned(), name: None };
    if is_service(input, &options.name)? {
        return Ok(service(options, &options.name, options.node.clone()));
    }
    if let Some((name, on)) = options.name.rsplit_once('@') {
        one_node(options, on)?;
        return Ok(if name.is_empty() {
            node(on)
        } else {
            service(options, name, Some(on.to_owned()))
        });
    }
    if options.node.is_none() && is_node(input, &options.name)? {
        return Ok(node(&options.name));
    }
    Ok(service(options, &options.name, options.node.clone()))
}

/// Rejects a request with two different nodes.
fn one_node(options: &Options, named: &str) -> Result<(), Problem> {
    match &options.node {
        Some(node) if Folded::new(node) != Folded::new(named) => Err(Problem::Bad(format!(
            "Invalid node: the name contains node {} already",
            quote(named)
        ))),
        _ => Ok(()),
    }
}

/// The service that a DNS name stands for. A tag in the parameters is added to the name.
pub fn of_dns(
    names: &dyn Names,
    options: &Options,
    service: String,
    own: String,
    datacenter: Option<String>,
) -> Result<ServiceQuery, Problem> {
    let (tag, name) = match options.tag.as_deref() {
        Some(tag) if Folded::new(tag) != Folded::new(&own) => {
            if !own.is_empty() {
                let own = quote(&own);
                let text = format!("Invalid tag: the name contains the tag {own} already");
                return Err(Problem::Bad(text));
            }
            let service = service.clone();
            let folded = tag.to_lowercase();
            let requested = Meaning::Service { service, tag: folded, datacenter };
            (tag.to_owned(), tagged(names, options, tag, &requested)?)
        }
        _ => (own, options.name.clone()),
    };
    let tag = Some(tag).filter(|tag| !tag.is_empty());
    Ok(ServiceQuery { service, tag, node: options.node.clone(), name: Some(name) })
}

/// The DNS name with this tag and otherwise the same meaning.
fn tagged(
    names: &dyn Names,
    options: &Options,
    tag: &str,
    requested: &Meaning,
) -> Result<String, Problem> {
    let short = match requested {
        Meaning::Service { service, .. } => names.of_service(service, Some(tag)),
        _ => None,
    };
    let forms = [Some(format!("{tag}.{}", options.name)), short];
    let qtype = options.qtype("SRV").1;
    let mut forms = forms.into_iter().flatten();
    forms
        .find(|name| names.meaning(name, qtype).as_ref() == Some(requested))
        .ok_or_else(|| Problem::bad("Invalid tag: this form of DNS name cannot contain a tag"))
}

fn is_registered(input: &ReadInput, options: &Options) -> Result<bool, Stop> {
    Ok(is_service(input, &options.name)? || is_node(input, &options.name)?)
}

/// Whether a node has this name.
pub fn is_node(input: &ReadInput, name: &str) -> Result<bool, Stop> {
    let key = NodeKey::new(input.tenant(), &NodeName::new(name));
    Ok(input.view.node(&key)?.value.is_some())
}

fn is_service(input: &ReadInput, name: &str) -> Result<bool, Stop> {
    let key = ServiceKey::new(input.tenant(), &ServiceName::new(name));

    match input.view.service_mark(&key) {
        Ok(mark) => Ok(mark.count > 0),
        // Without a server, a name means what this agent knows under it.
        Err(_) if own::has_only_own_instances(input, &key) => Ok(true),
        Err(_) if input.call.is_cut_off() && has_other_meaning(input, name) => Ok(false),
        Err(missing) => Err(missing.into()),
    }
}

fn has_other_meaning(input: &ReadInput, name: &str) -> bool {
    name.contains('@') || matches!(is_node(input, name), Ok(true))
}
