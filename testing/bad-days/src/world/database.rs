//! A database on a worker, and a client that keeps an idle connection to it through HAProxy.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::Result;
use blackbox::wait::let_pass;
use serde_json::json;

use crate::background::spawn;
use crate::cast::Node;
use crate::chronicle::HeldConnection;
use crate::judge::CALM_BOUND;
use crate::stage::Stage;

/// The port of the database on its worker, and in HAProxy.
const PORT: u16 = 10_400;

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Starts the database and connects to it. Fails if another mishap keeps it from being published in time.
pub fn connect(stage: Stage, worker: Node) -> Result<()> {
    let Stage { site, diary, .. } = stage;
    publish(stage, worker)?;

    let deadline = diary.now() + CALM_BOUND;
    let mut connection = loop {
        match site.machine(Node::Edge).host.in_its_network(greeted) {
            Err(_) if diary.now() < deadline => let_pass(RETRY_PAUSE),
            outcome => break outcome?,
        }
    };

    diary.chronicle().held_connection = Some(HeldConnection { worker, closed: None });
    diary.note(format!("a client is connected to the database on {worker}"));

    spawn("observer", move || {
        // The database says nothing more, so only the end of the connection ends this read.
        let _ = connection.read(&mut [0]);

        let closed = Some(diary.now());
        diary.chronicle().held_connection = Some(HeldConnection { worker, closed });
        diary.note("the connection to the database is closed");
        Ok(())
    });
    Ok(())
}

fn publish(Stage { site, .. }: Stage, worker: Node) -> Result<()> {
    let machine = site.machine(worker);
    let listener =
        machine.host.in_its_network(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?))?;

    spawn("database", move || {
        let mut clients = Vec::new();
        for mut client in listener.incoming().flatten() {
            // A health check has gone already.
            let _ = client.write_all(b"+");
            clients.push(client);
        }
        Ok(())
    });

    let labels = json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_PORT": PORT.to_string() });
    let definition = json!({ "name": "database", "port": PORT, "meta": labels });
    machine.call("PUT", "/v1/agent/service/register", &site.management_token(), &definition)?;
    Ok(())
}

/// A connection on which the database has greeted.
fn greeted() -> Result<TcpStream> {
    let mut connection = TcpStream::connect((Ipv4Addr::LOCALHOST, PORT))?;
    connection.set_read_timeout(Some(Duration::from_secs(1)))?;
    connection.read_exact(&mut [0])?;

    connection.set_read_timeout(None)?;
    Ok(connection)
}
