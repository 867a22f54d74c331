//! Tests the public interface of the catalog, mostly by properties that must hold for every log, on
//! random logs with fixed seeds.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod acl;
mod answers;
mod authority;
mod autopilot;
mod bytes;
mod churn;
mod cloud_map;
mod dedup;
mod golden;
mod indexes;
mod invitations;
mod judging;
mod laws;
mod leases_and_apps;
mod logs;
mod lone_tasks;
mod machines;
mod memory;
mod names;
mod ownership;
mod permits;
mod queries;
mod registrations;
mod replicas;
mod restores;
mod routes;
mod samples;
mod shared_apps;
mod shared_changes;
mod site_options;
mod sites;
mod sources;
mod steering;
mod time;
mod topics;
mod typed_state;
mod vips;
mod visibility;

#[global_allocator]
static ALLOCATOR: testkit::alloc::Counting = testkit::alloc::Counting;
