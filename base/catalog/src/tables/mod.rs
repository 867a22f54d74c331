//! The tables of the state, one file each, with the methods of [`crate::state::Tx`] that write them.
//!
//! `each_table` is the only list of the tables with rows. Rollback, history, snapshots, restores, metrics and what
//! client agents receive follow from it and from what each table declares in [`Rows`]. Decision 0004.

/// Calls a macro with the list of all tables.
///
/// Each has its number in snapshots, which never changes, the name of its rows in [`Before`], and the
/// type that implements [`Rows`] for it.
macro_rules! each_table {
    ($then:ident) => {
        $then! {
            2 Node: crate::tables::nodes::Nodes;
            3 NodeMark: crate::tables::nodes::NodeMarks;
            4 Instance: crate::tables::services::Instances;
            5 Service: crate::tables::services::Services;
            6 Check: crate::tables::checks::Checks;
            7 Kv: crate::tables::kv::Values;
            8 Tombstone: crate::tables::kv::Tombstones;
            9 LockDelay: crate::tables::kv::LockDelays;
            10 Session: crate::tables::sessions::Sessions;
            14 Hold: crate::tables::holds::Holds;
            15 Lease: crate::tables::leases::Leases;
            16 Namespace: crate::tables::cloud_map::Namespaces;
            17 CloudMapService: crate::tables::cloud_map::Services;
            18 Revision: crate::tables::cloud_map::Revisions;
            19 Operation: crate::tables::cloud_map::Operations;
            20 PendingHealth: crate::tables::cloud_map::PendingHealth;
            21 Query: crate::tables::queries::Queries;
            22 ConfigEntry: crate::tables::config_entries::ConfigEntries;
            23 Coordinate: crate::tables::coordinates::Coordinates;
            24 VipRange: crate::tables::vips::Ranges;
            25 VipAddress: crate::tables::vips::Addresses;
            26 Autopilot: crate::tables::autopilot::Configuration;
            27 Acl: crate::tables::acl::Objects;
            28 Secret: crate::tables::acl::Secrets;
            29 Authority: crate::tables::authority::Table;
            30 App: crate::tables::apps::Apps;
            31 TaskEnd: crate::tables::task_ends::TaskEnds;
            32 Steering: crate::tables::steering::Table;
            33 Guest: crate::tables::guests::Guests;
            34 Minimum: crate::tables::minimums::Minimums;
            35 Silence: crate::tables::silences::Silences;
            36 Route: crate::tables::routes::Routes;
            37 HostOwner: crate::tables::routes::HostOwners;
            38 DomainRule: crate::tables::routes::DomainRules;
            39 LabelEnd: crate::tables::labels::LabelEnds;
            40 SiteCertificate: crate::tables::sites::Certificates;
            41 CertifiedName: crate::tables::sites::CertifiedNames;
            42 AcmeAccount: crate::tables::sites::Accounts;
            43 Orders: crate::tables::sites::HostOrders;
            44 NameRecord: crate::tables::names::NameRecords;
            45 Password: crate::tables::sites::Passwords;
        }
    };
}
pub(crate) use each_table;

pub(crate) mod acl;
pub(crate) mod addresses;
pub(crate) mod apps;
pub(crate) mod authority;
pub(crate) mod autopilot;
pub(crate) mod checks;
pub(crate) mod cloud_map;
pub(crate) mod config_entries;
pub(crate) mod coordinates;
pub(crate) mod folders;
pub(crate) mod guests;
pub(crate) mod history;
pub(crate) mod holds;
pub(crate) mod kv;
pub(crate) mod labels;
pub(crate) mod leases;
pub(crate) mod minimums;
pub(crate) mod names;
pub(crate) mod nodes;
pub(crate) mod owners;
pub(crate) mod queries;
pub(crate) mod requests;
#[cfg(test)]
pub(crate) mod rig;
pub(crate) mod routes;
mod rows;
pub(crate) mod services;
pub(crate) mod sessions;
mod sharing;
pub(crate) mod shown_as_entries;
pub(crate) mod silences;
pub(crate) mod sites;
pub(crate) mod sorted;
pub(crate) mod steering;
pub(crate) mod task_ends;
mod time;
pub(crate) mod variants;
pub(crate) mod vips;

pub(crate) use rows::{Before, Declared, Listed, RowKey, Rows, TABLES};
