//! `rutter init` and `rutter join INVITATION`, which turn a machine into a node of a secured cluster.
//!
//! Both check everything that can fail locally before they change anything. They then record what they are doing, so
//! that a repeated command continues an interrupted one, and only starts a node that is already set up.
//!
//! | to find | look in |
//! |---|---|
//! | what each command decides | `init`, `join`; `datacenter` for the founder of a further datacenter; `laptop` for a person |
//! | `join` on a machine that is a member already; its edits of `setup.hcl` | `rejoin`; `membership_file` |
//! | which token the user's credentials get | `saved_token` |
//! | the steps that both share, and their order | `installation` |
//! | the directories; the system service | `place`; `systemd` |
//! | the configuration that is written; the agent's flags in it | `configuration`; `flags` |
//! | the blocks that a new server gets from the others, or from a backup | `cluster_settings` |
//! | the file and the checks of a load balancer | `load_balancer` |
//! | what `-proxy` and `-docker` add | `proxy`, `docker` |
//! | what a repeated command remembers | `state` |
//! | starting the agent, and the advice that follows | `launch` |
//! | `rutter reset`, which undoes both commands | `reset` |
//!
//! Decision 0069.

mod cluster_settings;
mod configuration;
mod datacenter;
mod docker;
mod flags;
mod init;
mod installation;
mod join;
mod laptop;
mod launch;
mod load_balancer;
mod membership_file;
mod place;
mod proxy;
mod rejoin;
mod reset;
mod saved_token;
mod state;
mod systemd;

pub use flags::SetupFlags;
pub use init::Init;
pub use join::join;
pub use launch::finish_in_background;
pub use reset::{Reset, command_for as reset_command_for};
pub use saved_token::client_at;
pub use systemd::compatibility::version as systemd_version;
