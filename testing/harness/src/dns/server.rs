//! A DNS server on a free port.

use super::world::World;
use dns::{Config, Metrics, Server, StartError};
use rutter_core::CatalogReader;
use serde_json::Value;
use std::io::Read;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use testkit::dns::read;
use tokio::runtime::Runtime;

pub const LIMIT: Duration = Duration::from_secs(20);

/// A running server with its runtime.
pub struct Running {
    pub server: Option<Server>,
    pub address: SocketAddr,
    pub world: World,
    pub runtime: Runtime,
}

pub fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("threads")
}

/// A server that reads the world's own catalog.
pub fn serve(world: World) -> Running {
    let readers = own(&world);
    serve_reading(world, readers)
}

pub fn serve_reading(world: World, readers: Arc<dyn CatalogReader>) -> Running {
    let runtime = runtime();
    let server = start(&runtime, "127.0.0.1:0", &world, readers).expect("starts");
    let address = server.addresses()[0];
    Running { server: Some(server), address, world, runtime }
}

pub fn start(
    runtime: &Runtime,
    address: &str,
    world: &World,
    readers: Arc<dyn CatalogReader>,
) -> Result<Server, StartError> {
    let _inside = runtime.enter();
    let listen = [address.parse().expect("an address")];
    let sockets = dns::bind(&listen, &world.config, &mut Default::default())?;
    dns::start(sockets, &world.config, &world.table, readers, Some(Vec::new()), &Metrics::default())
}

pub fn own(world: &World) -> Arc<dyn CatalogReader> {
    Arc::clone(&world.catalog) as Arc<dyn CatalogReader>
}

pub fn small_world(config: Config) -> World {
    let world = World::new(config);
    world.lines("node n1 10.0.0.1 | web w n1:80 | consul consul n1:8300");
    world
}

impl Running {
    pub fn server(&self) -> &Server {
        self.server.as_ref().expect("running")
    }

    pub fn udp(&self, packet: &[u8]) -> Option<Value> {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
        socket.set_read_timeout(Some(LIMIT)).expect("a limit");

        // A late response to another test's socket, which has had this port, must not arrive here.
        socket.connect(self.address).expect("an address");
        socket.send(packet).expect("sent");

        let mut answer = vec![0; 65_535];
        let length = socket.recv(&mut answer).ok()?;
        Some(read(&answer[..length]))
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).expect("connected");
        stream.set_read_timeout(Some(LIMIT)).expect("a limit");
        stream
    }

    pub fn connect_from(&self, client: &str) -> TcpStream {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(client.parse().expect("an address")).expect("an address of this host");
        let stream = self.runtime.block_on(socket.connect(self.address)).expect("connected");
        let stream = stream.into_std().expect("a stream");
        stream.set_nonblocking(false).expect("blocking");
        stream.set_read_timeout(Some(LIMIT)).expect("a limit");
        stream
    }

    pub fn until(&self, what: &str, holds: impl Fn(&Server) -> bool) {
        let waited = testkit::wait::until_true(what, LIMIT, || holds(self.server()));
        assert!(waited.is_ok(), "{what}: {:?}", self.server().counters());
    }
}

pub fn framed(packet: &[u8]) -> Vec<u8> {
    [&(packet.len() as u16).to_be_bytes()[..], packet].concat()
}

pub fn take(stream: &mut TcpStream) -> Option<Value> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).ok()?;
    let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut answer).ok()?;
    Some(read(&answer))
}
