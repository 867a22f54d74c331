//! Answers a query about a hosted zone without a socket, with the code that answers packets.

use crate::answer::{self, Channel, Context, Detour, Reply};
use crate::direct;
use crate::encoded::Part;
use crate::explain::{code_name, packet};
use crate::live::Live;
use crate::pick::Scratch;
use crate::record_text::data_text;
use crate::recurse::Hosts;
use crate::responder::now;
use crate::slow::HOST_ROUNDS;
use crate::zone::Viewer;
use dnswire::Question;
use domain::base::Message;
use domain::rdata::AllRecordData;
use rutter_core::{HostedAnswer, HostedQuestion, NameQuestion};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// The largest response that resolvers accept over UDP by default.
const UDP_SIZE: usize = 1232;

impl Live {
    /// The complete response, as over TCP.
    pub(crate) async fn resolve_hosted(&self, asked: HostedQuestion<'_>) -> Option<HostedAnswer> {
        let HostedQuestion { name, qtype, client, .. } = asked;
        let edns = None;
        let on = None;
        let query =
            packet(&NameQuestion { name, qtype, edns, tcp: true, passing: false, on, client })?;
        let question = Question::parse(&query).ok()?;
        let options = Arc::clone(&self.settings.load());
        let mut scratch = Scratch::new();
        let mut out = vec![0; 1 << 16];
        let mut hosts = Hosts::default();
        let random = *scratch.random();
        for round in 0..=HOST_ROUNDS {
            hosts.is_final = round == HOST_ROUNDS || self.recursion.is_none();
            // The same numbers select the same alias again.
            *scratch.random() = random;
            // The encoded view is released before anything is awaited.
            {
                let encoded = &*Arc::clone(&self.table.load());
                let inside = encoded.zones.inside_of(asked.namespace)?;
                let is_in_a_vpc = client.is_some_and(|ip| encoded.zones.is_in_a_network(ip));
                let viewer = &if is_in_a_vpc { Viewer::Client(client) } else { inside };
                let options = &options;
                let channel = Channel::Tcp;
                let hosts = Some(&hosts);
                let context = Context {
                    options,
                    encoded,
                    channel,
                    viewer,
                    now: now(),
                    age_s: 0,
                    forwards: false,
                    hosts,
                };
                let obtain = |part: &Part| self.table.with_part(part).ok();
                match direct::respond(context, &question, &mut out, &mut scratch, obtain) {
                    Ok((reply, _)) => return described(reply, &out),
                    Err(Detour::Hosts) => {}
                    Err(_) => {
                        let reply = answer::failure(context, &question, &mut out, &mut scratch);
                        return described(reply, &out);
                    }
                }
            }
            let names = std::mem::take(&mut scratch.unresolved);
            let recursion = self.recursion.as_ref()?;
            hosts
                .resolve(
                    names,
                    qtype,
                    recursion,
                    &options.routes,
                    IpAddr::V4(Ipv4Addr::UNSPECIFIED),
                )
                .await;
        }
        None
    }
}

fn described(reply: Reply, out: &[u8]) -> Option<HostedAnswer> {
    let message = Message::from_octets(&out[..reply.length]).ok()?;
    let records = message.answer().ok()?.limit_to::<AllRecordData<_, _>>();
    let data = records.filter_map(|record| data_text(record.ok()?.data())).collect();
    Some(HostedAnswer { code: code_name(reply.rcode), data, needs_tcp: reply.length > UDP_SIZE })
}
