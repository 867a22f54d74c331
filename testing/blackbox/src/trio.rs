//! A server with two client agents on 127.0.0.1, .2 and .3, started by flags and joined over HTTP, as the tests of
//! Consul's client libraries do it.

use std::sync::{Arc, Mutex};

use algorithms::sync::lock;
use anyhow::{Result, ensure};

use crate::cluster::eventually;
use crate::server::{Launch, Server};

/// The two other members of a [`Launch::in_trio`], which run as long as the launch or its process.
#[derive(Debug, Clone)]
pub(crate) struct Company {
    /// Which of the three the launch is: 0 is the server.
    place: usize,
    others: Arc<Mutex<Vec<Server>>>,
}

/// The member at a place, with a name.
fn member(place: usize, name: &str) -> Launch {
    let address = format!("127.0.0.{}", place + 1);
    let launch = if place == 0 { Launch::durable() } else { Launch::client() };
    launch.args(&["-node", name, "-bind", &address, "-client", &address])
}

impl Launch {
    /// The node `n1` as one of three, which start with it: 0 is the server, 1 and 2 are its client agents. It stays a
    /// member when it is stopped, so that a test may restart it.
    pub fn in_trio(place: usize) -> Launch {
        let launch = member(place, "n1").hcl("leave_on_terminate = false");
        launch.with_company(Company { place, others: Arc::default() })
    }
}

impl Company {
    /// Starts the others unless they run, joins all three, and waits until the catalog has them.
    pub(crate) fn join(&self, own: &Server) -> Result<()> {
        let mut others = lock(&self.others);
        if others.is_empty() {
            for place in (0..3).filter(|place| *place != self.place) {
                others.push(member(place, &format!("other{place}")).listen()?);
            }
        }
        let mut all: Vec<&Server> = others.iter().collect();
        all.insert(self.place, own);
        for agent in &all[1..] {
            let path = format!("/v1/agent/join/{}", all[0].gossip);
            eventually("the join", || agent.client().put_ok(&path, ""))?;
        }
        eventually("three complete nodes", || {
            let nodes = all[0].client().get_json("/v1/catalog/nodes")?;
            ensure!((0..3).all(|nth| nodes[nth]["TaggedAddresses"].is_object()), "{nodes}");
            Ok(())
        })
    }
}
