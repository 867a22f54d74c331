//! The sockets for clients, each with its dialects and its TLS.

use crate::config::tls::Dialect;
use crate::sockets::local_addresses;
use crate::tls::Ports;
use httpapi::Listener;
use mesos::dns_api::MesosDns;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

/// The sockets for HTTP.
pub struct HttpSockets {
    /// For the agent's own API.
    pub http: Vec<TcpListener>,
    /// For the same with TLS.
    pub https: Vec<TcpListener>,
    /// For the API of Mesos-DNS.
    pub mesos_dns: Vec<TcpListener>,
    /// For the APIs of AWS.
    pub cloud_map: Vec<TcpListener>,
    /// For the APIs of nixy and bamboo.
    pub templates: Vec<(template::Api, TcpListener)>,
}

impl HttpSockets {
    /// The ports with their dialects. Those of AWS are on the agent's own ports too.
    pub fn listeners(
        self,
        mesos_dns: Option<Arc<MesosDns>>,
        aws: Option<aws::SharedSettings>,
        (tls, with_tls): (&Ports, &[Dialect]),
    ) -> Vec<Listener> {
        let aws = aws::dialects(aws);
        let of = |dialect| with_tls.contains(&dialect).then_some(&tls.https);
        let own = [(self.http, &tls.http), (self.https, &tls.https)].into_iter().flat_map(
            |(sockets, tls)| {
                sockets.into_iter().map(|socket| {
                    Listener::new(
                        socket,
                        [aws.clone(), vec![consul_api::Consul::with(bundle::ALL)]].concat(),
                    )
                    .secured(Some(tls))
                })
            },
        );
        let mut all: Vec<_> = own.collect();
        all.extend(
            self.cloud_map
                .into_iter()
                .map(|socket| Listener::new(socket, aws.clone()).secured(of(Dialect::CloudMap))),
        );
        if let Some(api) = mesos_dns {
            let listener =
                |socket| Listener::new(socket, vec![api.clone()]).secured(of(Dialect::MesosDns));
            all.extend(self.mesos_dns.into_iter().map(listener));
        }
        let templates = self.templates.into_iter().map(|(api, socket)| match api.dialect {
            lang::template::Dialect::Bamboo => {
                Listener::new(socket, vec![Arc::new(template::api::ForTemplate::bamboo(api.sink))])
            }
            _ => Listener::new(socket, vec![Arc::new(template::api::ForTemplate::nixy(api.sink))]),
        });
        all.extend(templates.map(|listener| listener.secured(of(Dialect::Templates))));
        all
    }
}

/// Adds the sockets for DNS over TLS to the others, and returns their addresses.
pub fn add_dns_tls(
    dns: &mut dns::Sockets,
    sockets: Vec<TcpListener>,
    tls: &Ports,
) -> io::Result<Vec<SocketAddr>> {
    let addresses = local_addresses(&sockets)?;
    sockets.into_iter().for_each(|socket| dns.add_tls(socket, tls.dns.clone()));
    Ok(addresses)
}
