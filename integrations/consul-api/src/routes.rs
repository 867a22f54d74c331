//! The table of Consul's endpoints.

use super::blocking::ReadKind;
use super::params::Enterprise::{self, Both, Partition, Unread};
use super::{
    absent, acl, agent, autopilot, ca, catalog, config, coordinate, event, hashed, health, host,
    intentions, keyring, kv, local_health, maintenance, members, metrics, operations, operator,
    query, register, sees_all, session, snapshot, status, txn, ui,
};
use rutter_http::admission::Class;
use rutter_http::problem::Stop;
use rutter_http::read::{IndexOf, Read as Reading, ReadInput, ReadOutput, SeesAll};
use rutter_http::routes::{Handler, Route, Verb};
use rutter_http::{act, wait};

const fn route(
    pattern: &'static str,
    enterprise: Enterprise,
    class: Class,
    handlers: &'static [(Verb, Handler)],
) -> Route {
    Route { guard: enterprise.guard(), ..Route::new(pattern, class, handlers) }
}

const fn read(
    kind: &'static ReadKind,
    evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>,
) -> Handler {
    Handler::Read(Reading::new(kind, evaluate))
}

/// A read whose responses can be cached, with the function that returns its index.
const fn cacheable(
    kind: &'static ReadKind,
    evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>,
    index: IndexOf,
    sees_all: SeesAll,
) -> Handler {
    Handler::Read(Reading { index: Some(index), sees_all, ..Reading::new(kind, evaluate) })
}

/// The keys of gossip.
const KEYRING: Handler = act!(keyring::keyring);
/// This version does not support the endpoint.
const UNSUPPORTED: Handler = act!(absent::unsupported);

const CATALOG: &ReadKind = &ReadKind::Catalog;
const CACHED: &ReadKind = &ReadKind::Cached;
const STREAMED: &ReadKind = &ReadKind::Streamed;
const KV: &ReadKind = &ReadKind::Kv;
const PLAIN: &ReadKind = &ReadKind::Plain;

use Class::{Bulk, Heartbeat, Read, Write};
use Verb::{Delete, Get, Options, Post, Put};

/// Consul's endpoints.
#[rustfmt::skip]
pub static ROUTES: &[Route] = &[
    route("/v1/agent/self", Unread, Read, &[(Get, act!(members::own))]),
    route("/v1/agent/members", Partition, Read, &[(Get, act!(members::members))]),
    route("/v1/agent/version", Unread, Read, &[(Get, act!(members::version))]),
    route("/v1/agent/metrics", Unread, Bulk, &[(Get, act!(metrics::metrics))]),
    route("/v1/agent/host", Unread, Read, &[(Get, act!(host::host))]),
    route("/v1/agent/join/", Partition, Write, &[(Put, act!(operations::join))]),
    route("/v1/agent/force-leave/", Partition, Write, &[(Put, act!(operations::force_leave))]),
    route("/v1/agent/leave", Unread, Write, &[(Put, act!(operations::leave))]),
    route("/v1/agent/reload", Unread, Write, &[(Put, act!(operations::reload))]),
    route("/v1/agent/token/", Unread, Write, &[(Put, act!(operations::token))]),
    route("/v1/agent/maintenance", Partition, Write, &[(Put, act!(maintenance::of_node))]),
    route("/v1/agent/health/service/id/", Both, Read, &[(Get, act!(local_health::by_id))]),
    route("/v1/agent/health/service/name/", Both, Read, &[(Get, act!(local_health::by_name))]),
    route("/v1/agent/monitor", Unread, Read, &[(Get, wait!(super::monitor::monitor))]),
    route("/v1/agent/services", Both, Bulk, &[(Get, act!(agent::services))]),
    route("/v1/agent/service/", Both, Read, &[(Get, wait!(hashed::service))]),
    route("/v1/agent/service/register", Both, Write, &[(Put, act!(agent::register))]),
    route("/v1/agent/service/deregister/", Both, Write, &[(Put, act!(agent::deregister))]),
    route("/v1/agent/service/maintenance/", Both, Write, &[(Put, act!(maintenance::of_instance))]),
    route("/v1/agent/checks", Both, Bulk, &[(Get, act!(agent::checks))]),
    route("/v1/agent/check/register", Both, Write, &[(Put, act!(agent::register_check))]),
    route("/v1/agent/check/deregister/", Both, Write, &[(Put, act!(agent::deregister_check))]),
    route("/v1/agent/check/pass/", Both, Heartbeat, &[(Put, act!(agent::pass))]),
    route("/v1/agent/check/warn/", Both, Heartbeat, &[(Put, act!(agent::warn))]),
    route("/v1/agent/check/fail/", Both, Heartbeat, &[(Put, act!(agent::fail))]),
    route("/v1/agent/check/update/", Both, Heartbeat, &[(Put, act!(agent::update))]),
    route("/v1/catalog/register", Both, Write, &[(Put, act!(register::register))]).with_dc(),
    route("/v1/catalog/deregister", Both, Write, &[(Put, act!(register::deregister))]).with_dc(),
    route("/v1/catalog/datacenters", Unread, Read, &[(Get, act!(catalog::datacenters))]).open().with_dc(),
    route("/v1/catalog/nodes", Partition, Bulk, &[(Get, cacheable(CATALOG, catalog::nodes, catalog::nodes_index, sees_all::nodes))]).with_dc(),
    route("/v1/catalog/services", Both, Bulk, &[(Get, cacheable(CACHED, catalog::services, catalog::services_index, sees_all::services))]).with_dc(),
    route("/v1/catalog/service/", Both, Read, &[(Get, cacheable(CACHED, catalog::service, catalog::service_index, sees_all::service))]).with_dc(),
    route("/v1/catalog/connect/", Both, Read, &[(Get, read(CATALOG, catalog::connect))]).with_dc(),
    route("/v1/catalog/gateway-services/", Both, Read, &[(Get, read(CATALOG, catalog::gateway_services))]).with_dc(),
    route("/v1/catalog/node/", Both, Read, &[(Get, read(CATALOG, catalog::node))]).with_dc(),
    route("/v1/catalog/node-services/", Both, Read, &[(Get, read(CATALOG, catalog::node_services))]).with_dc(),
    route("/v1/config", Both, Write, &[(Put, act!(config::put))]).with_dc(),
    route("/v1/config/", Both, Read, &[(Get, Handler::Read(config::READ)), (Delete, act!(config::delete))]).with_dc(),
    route("/v1/agent/connect/authorize", Unread, Read, &[(Post, act!(ca::authorize::authorize))]),
    route("/v1/agent/connect/ca/leaf/", Unread, Read, &[(Get, wait!(ca::leaf))]),
    route("/v1/agent/connect/ca/roots", Unread, Read, &[(Get, wait!(ca::local_roots))]).open(),
    route("/v1/connect/ca/configuration", Unread, Read, &[(Get, act!(ca::configuration)), (Put, act!(ca::configure))]).with_dc(),
    route("/v1/connect/ca/roots", Unread, Read, &[(Get, wait!(ca::roots))]).open().with_dc(),
    route("/v1/connect/intentions", Both, Read, &[(Get, read(PLAIN, intentions::list)), (Post, act!(intentions::write::create))]).with_dc(),
    route("/v1/connect/intentions/", Unread, Read, &[(Get, act!(intentions::by_id)), (Put, act!(intentions::write::update)), (Delete, act!(intentions::write::delete))]).with_dc(),
    route("/v1/connect/intentions/check", Both, Read, &[(Get, act!(intentions::check))]).with_dc(),
    route("/v1/connect/intentions/exact", Both, Read, &[(Get, act!(intentions::exact)), (Put, act!(intentions::write::put_exact)), (Delete, act!(intentions::write::delete_exact))]).with_dc(),
    route("/v1/connect/intentions/match", Both, Read, &[(Get, Handler::Read(intentions::MATCH))]).with_dc(),
    route("/v1/coordinate/datacenters", Unread, Read, &[(Get, act!(coordinate::datacenters))]),
    route("/v1/coordinate/nodes", Partition, Bulk, &[(Get, read(PLAIN, coordinate::nodes))]).with_dc(),
    route("/v1/coordinate/node/", Partition, Read, &[(Get, read(PLAIN, coordinate::node))]).with_dc(),
    route("/v1/coordinate/update", Partition, Write, &[(Put, act!(coordinate::update))]).with_dc(),
    route("/v1/event/fire/", Partition, Write, &[(Put, act!(event::fire))]).with_dc(),
    route("/v1/event/list", Partition, Bulk, &[(Get, wait!(event::list))]),
    route("/v1/health/service/", Both, Read, &[(Get, cacheable(STREAMED, health::service, health::service_index, sees_all::service))]).with_dc(),
    route("/v1/health/connect/", Both, Read, &[(Get, read(CATALOG, health::connect))]).with_dc(),
    route("/v1/health/ingress/", Both, Read, &[(Get, read(CATALOG, health::ingress))]).with_dc(),
    route("/v1/health/node/", Both, Read, &[(Get, cacheable(CATALOG, health::node, health::checks_index, sees_all::registry))]).with_dc(),
    route("/v1/health/checks/", Both, Read, &[(Get, cacheable(CATALOG, health::checks, health::checks_index, sees_all::registry))]).with_dc(),
    route("/v1/health/state/", Both, Bulk, &[(Get, cacheable(CATALOG, health::state, health::checks_index, sees_all::registry))]).with_dc(),
    route("/v1/kv/", Both, Read, &[(Get, cacheable(KV, kv::get, kv::list_index, sees_all::keys)), (Put, act!(kv::put)), (Delete, act!(kv::delete))]).with_dc(),
    route("/v1/internal/ui/nodes", Partition, Bulk, &[(Get, read(PLAIN, ui::nodes))]).with_dc(),
    route("/v1/internal/ui/node/", Partition, Read, &[(Get, read(PLAIN, ui::node))]).with_dc(),
    route("/v1/internal/ui/services", Both, Bulk, &[(Get, read(PLAIN, ui::services))]).with_dc(),
    route("/v1/operator/raft/configuration", Unread, Read, &[(Get, act!(operator::raft_configuration))]).with_dc(),
    route("/v1/operator/raft/peer", Unread, Write, &[(Delete, act!(operator::remove_peer))]).with_dc(),
    route("/v1/operator/raft/transfer-leader", Unread, Write, &[(Post, act!(operator::transfer_leader))]).with_dc(),
    route("/v1/operator/autopilot/configuration", Unread, Read, &[(Get, act!(autopilot::configuration)), (Put, act!(autopilot::configure))]).with_dc(),
    route("/v1/operator/autopilot/health", Unread, Read, &[(Get, act!(autopilot::health))]).with_dc(),
    route("/v1/operator/autopilot/state", Unread, Read, &[(Get, act!(autopilot::state))]).with_dc(),
    route("/v1/operator/keyring", Unread, Read, &[(Get, KEYRING), (Post, KEYRING), (Put, KEYRING), (Delete, KEYRING)]),
    route("/v1/operator/usage", Unread, Bulk, &[(Get, read(CATALOG, operator::usage))]).with_dc(),
    route("/v1/query", Partition, Read, &[(Get, read(CATALOG, query::list)), (Post, act!(query::create))]).with_dc(),
    route("/v1/query/", Partition, Read, &[(Options, act!(query::methods)), (Get, Handler::Read(query::READ)), (Put, act!(query::update)), (Delete, act!(query::delete))]).with_dc(),
    route("/v1/session/create", Both, Write, &[(Put, act!(session::create))]).with_dc(),
    route("/v1/session/destroy/", Both, Write, &[(Put, act!(session::destroy))]).with_dc(),
    route("/v1/session/renew/", Both, Heartbeat, &[(Put, act!(session::renew))]).with_dc(),
    route("/v1/session/info/", Both, Read, &[(Get, read(PLAIN, session::info))]).with_dc(),
    route("/v1/session/node/", Both, Read, &[(Get, read(PLAIN, session::of_node))]).with_dc(),
    route("/v1/session/list", Both, Bulk, &[(Get, read(PLAIN, session::list))]).with_dc(),
    route("/v1/status/leader", Unread, Read, &[(Get, act!(status::leader))]).open().with_dc(),
    route("/v1/status/peers", Unread, Read, &[(Get, act!(status::peers))]).open().with_dc(),
    route("/v1/txn", Partition, Write, &[(Put, act!(txn::txn))]).with_dc(),
    // These reject the parameters of Consul Enterprise themselves, because disabled ACLs are reported first.
    route("/v1/acl/auth-method", Unread, Write, &[(Put, act!(acl::auth_method::put))]).with_dc(),
    route("/v1/acl/auth-method/", Unread, Read, &[(Get, Handler::Read(acl::reads::AUTH_METHOD)), (Put, act!(acl::auth_method::put)), (Delete, act!(acl::auth_method::delete))]).with_dc(),
    route("/v1/acl/auth-methods", Unread, Read, &[(Get, Handler::Read(acl::reads::AUTH_METHODS))]).with_dc(),
    route("/v1/acl/binding-rule", Unread, Write, &[(Put, act!(acl::binding_rule::put))]).with_dc(),
    route("/v1/acl/binding-rule/", Unread, Read, &[(Get, Handler::Read(acl::reads::BINDING_RULE)), (Put, act!(acl::binding_rule::put)), (Delete, act!(acl::binding_rule::delete))]).with_dc(),
    route("/v1/acl/binding-rules", Unread, Bulk, &[(Get, Handler::Read(acl::reads::BINDING_RULES))]).with_dc(),
    route("/v1/acl/bootstrap", Unread, Write, &[(Put, act!(acl::bootstrap::bootstrap))]).open().with_dc(),
    route("/v1/acl/login", Unread, Write, &[(Post, act!(acl::login::login))]).open().with_dc(),
    route("/v1/acl/logout", Unread, Write, &[(Post, act!(acl::login::logout))]).with_dc(),
    route("/v1/acl/policies", Unread, Bulk, &[(Get, Handler::Read(acl::reads::POLICIES))]).with_dc(),
    route("/v1/acl/policy", Unread, Write, &[(Put, act!(acl::policy::put))]).with_dc(),
    route("/v1/acl/policy/", Unread, Read, &[(Get, Handler::Read(acl::reads::POLICY)), (Put, act!(acl::policy::put)), (Delete, act!(acl::policy::delete))]).with_dc(),
    route("/v1/acl/policy/name/", Unread, Read, &[(Get, Handler::Read(acl::reads::NAMED_POLICY))]).with_dc(),
    route("/v1/acl/replication", Unread, Read, &[(Get, act!(acl::replication))]).open().with_dc(),
    route("/v1/acl/role", Unread, Write, &[(Put, act!(acl::role::put))]).with_dc(),
    route("/v1/acl/role/", Unread, Read, &[(Get, Handler::Read(acl::reads::ROLE)), (Put, act!(acl::role::put)), (Delete, act!(acl::role::delete))]).with_dc(),
    route("/v1/acl/role/name/", Unread, Read, &[(Get, Handler::Read(acl::reads::NAMED_ROLE))]).with_dc(),
    route("/v1/acl/roles", Unread, Bulk, &[(Get, Handler::Read(acl::reads::ROLES))]).with_dc(),
    route("/v1/acl/templated-policies", Unread, Read, &[(Get, act!(acl::templated::list))]).with_dc(),
    route("/v1/acl/templated-policy/name/", Unread, Read, &[(Get, act!(acl::templated::read))]).with_dc(),
    route("/v1/acl/templated-policy/preview/", Unread, Write, &[(Post, act!(acl::templated::preview))]).with_dc(),
    route("/v1/acl/token", Unread, Write, &[(Put, act!(acl::token::create))]).with_dc(),
    route("/v1/acl/token/", Unread, Read, &[(Get, Handler::Read(acl::reads::TOKEN)), (Put, act!(acl::token::put)), (Delete, act!(acl::token::delete))]).with_dc(),
    route("/v1/acl/token/self", Unread, Read, &[(Get, Handler::Read(acl::reads::OWN_TOKEN))]).with_dc(),
    route("/v1/acl/tokens", Unread, Bulk, &[(Get, Handler::Read(acl::reads::TOKENS))]).with_dc(),
    route("/v1/internal/acl/authorize", Unread, Write, &[(Post, act!(acl::authorize::authorize))]).with_dc(),
    // Features that are not supported yet. Reads return an empty result where that is correct, all else is
    // rejected.
    route("/v1/discovery-chain/", Unread, Read, &[(Get, UNSUPPORTED), (Post, UNSUPPORTED)]),
    route("/v1/exported-services", Partition, Read, &[(Get, read(PLAIN, absent::none))]),
    route("/v1/internal/federation-state/", Unread, Read, &[(Get, UNSUPPORTED)]).with_dc(),
    route("/v1/internal/federation-states", Unread, Read, &[(Get, UNSUPPORTED)]).with_dc(),
    route("/v1/internal/federation-states/mesh-gateways", Unread, Read, &[(Get, UNSUPPORTED)]).with_dc(),
    route("/v1/internal/service-virtual-ip", Unread, Write, &[(Put, UNSUPPORTED)]).with_dc(),
    route("/v1/internal/ui/catalog-overview", Unread, Read, &[(Get, UNSUPPORTED)]).with_dc(),
    route("/v1/internal/ui/exported-services", Partition, Read, &[(Get, read(PLAIN, absent::exported_to_peer))]).with_dc(),
    route("/v1/internal/ui/gateway-intentions/", Unread, Read, &[(Get, UNSUPPORTED)]).with_dc(),
    route("/v1/internal/ui/gateway-services-nodes/", Unread, Read, &[(Get, UNSUPPORTED)]).with_dc(),
    route("/v1/internal/ui/metrics-proxy/", Unread, Read, &[(Get, UNSUPPORTED)]).with_dc(),
    route("/v1/internal/ui/service-topology/", Unread, Read, &[(Get, UNSUPPORTED)]).with_dc(),
    route("/v1/peering/", Unread, Read, &[(Get, UNSUPPORTED), (Delete, UNSUPPORTED)]),
    route("/v1/peering/establish", Unread, Write, &[(Post, UNSUPPORTED)]),
    route("/v1/peering/token", Unread, Write, &[(Post, UNSUPPORTED)]),
    route("/v1/peerings", Partition, Read, &[(Get, read(PLAIN, absent::none))]),
    route("/v1/snapshot", Unread, Read, &[(Get, wait!(snapshot::save)), (Put, act!(snapshot::restore))]).with_dc(),
    Route::new("/v1/rutter/import/acl/", Write, &[(Put, act!(acl::import::put))]),
    Route::new("/metrics", Bulk, &[(Get, act!(metrics::scrape))]),
];
