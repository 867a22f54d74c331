//! Simulates whole servers whose network, disks and clocks fail, determined by a seed.
//!
//! The state machine, writer, reader and forwarding are those of the program; consensus runs on the
//! simulated machines of its own crate. Clients write and read all the time, and the invariants are
//! checked meanwhile and at the end.
//!
//! `cargo test -p cluster whole_servers -- --ignored --nocapture` runs it.
//! `RUTTER_CLUSTER_SEEDS=n` sets the number of seeds; `RUTTER_CLUSTER_SEED=s` runs a single one, with
//! `RUTTER_PLANTED=bug` in a program with this fault, and `RUTTER_SIM_EVENTS=1` prints what happens.
//!
//! | to find | look in |
//! |---|---|
//! | what a server consists of | `server` |
//! | what clients do, at servers and at an agent | `clients`, `agent` |
//! | links, reused addresses, clones and a wrong clock, in every third seed | `cloud` |
//! | one run, and the tests | `world` |
//! | what must always hold | `invariants/`, one file each; one leader a term is in `consensus` |
//! | whether memory and disk stay flat for hours | `churn` |
//! | whether the simulation finds a fault | `bugs` |

mod agent;
mod bugs;
mod churn;
mod clients;
mod cloud;
mod coincidences;
mod invariants;
mod server;
mod world;
