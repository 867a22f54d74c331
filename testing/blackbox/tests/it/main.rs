//! Black-box tests: the real `rutter` in private directories on free ports, queried by `curl`, `dig` and other clients.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

/// Runs each scenario against an agent in memory and against a durable server.
macro_rules! dev_and_durable {
    ($($(#[$tier:meta])? $scenario:ident)*) => {
        mod in_memory {
            $(#[test] $(#[$tier])? fn $scenario() -> anyhow::Result<()> {
                super::$scenario(&blackbox::server::Launch::dev().start()?)
            })*
        }
        mod on_disk {
            $(#[test] $(#[$tier])? fn $scenario() -> anyhow::Result<()> {
                super::$scenario(&blackbox::server::Launch::durable().start()?)
            })*
        }
    };
}

mod access;
mod acl_management;
mod agent_api;
mod agent_checks;
mod agent_operations;
mod agent_process;
mod agents;
mod backups;
mod bad_dns;
mod bad_http;
mod blocking;
mod catalog_api;
mod certificates;
mod changed_address;
mod cli_agent;
mod cli_catalog;
mod cli_connection;
mod cli_convention;
mod cli_kv;
mod cli_lock;
mod cli_paths;
mod cli_reference;
mod cli_slips;
mod cli_terminal;
mod cli_tls;
mod cli_versions;
mod cli_waiting;
mod cli_watch;
mod clients;
mod clock_jumps;
mod cloud_map;
mod cloud_map_dns;
mod command_line;
mod config_definitions;
mod config_validate;
mod config_watches;
mod consul_keys;
mod consul_template;
mod dashboard;
mod datacenters;
mod debian_package;
mod departures;
mod dev_command;
mod distributed_app;
mod dns_names;
mod docker;
mod doctor;
mod draining;
mod drop_in;
mod ecs;
mod ecs_sidecar;
mod edge;
mod edge_admin;
mod edge_changes;
mod edge_example;
mod edge_faults;
mod edge_fixtures;
mod events;
mod fakes_themselves;
mod findings;
mod flapping;
mod flipped_bits;
mod full_disk;
mod go_api;
mod haproxy;
mod haproxy_upgrade;
mod healing;
mod history;
mod import_consul;
mod init_and_join;
mod invitations;
mod invited_datacenters;
mod join_by_srv;
mod kept_drains;
mod kubernetes;
mod kv_and_sessions;
mod laptops;
mod large_writes;
mod load_balancers;
mod logs;
mod manual;
mod many_clients;
mod marathon;
mod matrix;
mod mesos;
mod mesos_dns;
mod mesos_example;
mod metrics;
mod monitor;
mod nodes;
mod older_data;
mod open_agents;
mod openapi;
mod outdated;
mod parity;
mod patroni;
mod plateau;
mod power_failures;
mod production_guide;
mod prometheus_sd;
mod queries;
mod read_your_writes;
mod release;
mod reset;
mod resolver;
mod restarts;
mod rollouts;
mod route53;
mod routes;
mod runbooks;
mod secrets;
mod served;
mod servers;
mod service_alerts;
mod simulated_power_failure;
mod sink_contract;
mod snapshots_under_load;
mod source_contract;
mod sources;
mod spring;
mod stack;
mod status;
mod steering;
mod stopped_process;
mod stories;
mod storm;
mod streams;
mod supervised_tasks;
mod templates;
mod tls;
mod tour;
mod vips;
mod web_page;
mod why;
mod wildcard;
mod without_agent;
mod wrapper;
mod zones;
mod zookeeper;
