//! The connections that load a single server with writes. Each has one request outstanding.

use anyhow::Result;

use crate::load::{Client, Pool};
use crate::process::Server;
use crate::{grpc, http};

const CONNECTIONS: u64 = 32;

/// Appends the request with this number.
pub type Request = fn(u64, &mut Vec<u8>);

/// Opens the connections to rutter.
pub fn over_http(server: &Server, request: Request) -> Result<Pool<impl Client + use<>>> {
    Pool::open(&[server.http_port], (0..CONNECTIONS).map(|_| http::Pusher::new(request)))
}

/// Opens the connections to etcd. `request` appends a `PutRequest`.
pub fn over_grpc(server: &Server, request: Request) -> Result<Pool<impl Client + use<>>> {
    let callers = (0..CONNECTIONS).map(|_| grpc::Caller::new("/etcdserverpb.KV/Put", request));

    Pool::open(&[server.http_port], callers)
}
