//! The refusal of nodes that are older than the previous release.
//!
//! Their messages look like those of 0.3, and only the tag [`VERSION_TAG`] tells them apart. Such a node gets no exchange
//! of the state, in either direction, and learns the reason as it learns that of any other rejection. If it is a member
//! already, it is reported and its probes are answered, because as a failed member it would lose its instances.
//!
//! That is too late for a node whose own cluster is outdated, so [`find_outdated`] looks before the node starts.

use crate::introduction::{Affiliation, Expected, Introduction};
use crate::member::{Member, Status};
use crate::notice::{Notice, NoticeKind};
use crate::options::Options;
use crate::protocol::accepted_state;
use crate::shell::connect;
use crate::stream::{Allowance, ReadError, Side, read, write};
use crate::wire::envelope::{RequestHead, ResponseHead};
use crate::wire::{Identity, Profile, Record, State, StateWriter};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The tag with a node's version of rutter, such as `0.3.0+f3350a2f`. Version 0.1 has none.
pub const VERSION_TAG: &str = "rutter_version";

/// The major and minor number of the previous release.
const OLDEST: (u32, u32) = (0, 3);

/// The time between the questions to two members. One response is enough, and each costs its sender a full state.
const QUESTION_PAUSE: Duration = Duration::from_millis(25);

/// How long a start waits for a response. Clients of a restarting node wait meanwhile, and resolvers give up after 5 s.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// A node that is older than the previous release.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name} at {address} runs rutter {version}, and nodes of this version work only with 0.3 and newer; upgrade {name} to \
     0.3 first"
)]
pub struct Outdated {
    name: String,
    address: SocketAddr,
    version: String,
}

impl Outdated {
    /// `None` if the node `own` works with this version. A node that states no version itself expects none of others.
    fn of(own: &Options, name: &str, address: SocketAddr, version: Option<&str>) -> Option<Self> {
        let version = version.unwrap_or("0.1");
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
        let release = (numbers.next()??, numbers.next()??);

        let is_outdated = release < OLDEST && own.tags.contains_key(VERSION_TAG);
        is_outdated.then(|| Outdated { name: name.into(), address, version: version.into() })
    }

    pub(crate) fn of_profile(own: &Options, profile: &Profile, run: Identity) -> Option<Self> {
        Outdated::of(own, &profile.name, run.address, profile.tag(VERSION_TAG))
    }

    /// Only a living member counts. One that has failed or left may come back with any version.
    pub(crate) fn of_member(own: &Options, member: &Member) -> Option<Self> {
        let version = member.tags.get(VERSION_TAG).map(String::as_str);

        Outdated::of(own, &member.name, member.address, version)
            .filter(|_| member.status == Status::Alive)
    }

    pub(crate) fn notice(self) -> Notice {
        Notice { kind: NoticeKind::Outdated(self.version), node: self.name, address: self.address }
    }
}

/// Finds an outdated node among the living members of the cluster that the node `own` was in, by asking the nodes at
/// these addresses. It needs no running node, and changes nothing at the others. `None` also if no member responds.
pub async fn find_outdated(own: &Options, addresses: &[SocketAddr]) -> Option<Outdated> {
    let mut questions = JoinSet::new();
    for (position, &address) in (0..).zip(addresses) {
        let own = own.clone();
        questions.spawn(async move {
            sleep(QUESTION_PAUSE * position).await;

            let response = ask_for_state(&own, address).await;
            let response = response.inspect_err(|error| {
                tracing::debug!(%address, %error, "the versions of the members are not learned");
            });
            outdated_in(&own, &response.ok()?)
        });
    }

    let first_response = async {
        while let Some(ended) = questions.join_next().await {
            if let Ok(Some(outdated)) = ended {
                return outdated.into_iter().next();
            }
        }
        None
    };
    timeout(SEARCH_TIME, first_response).await.ok()?
}

/// Offers a state without records, from which the other node learns nothing, and returns its response.
async fn ask_for_state(own: &Options, to: SocketAddr) -> Result<Vec<u8>, ReadError> {
    let caller = Introduction::of(own, Affiliation::default());
    let sender = Identity { id: own.id, generation: 0, address: own.advertise };
    let state = StateWriter::new(&[], sender, &own.datacenter).into_bytes();
    let request = RequestHead { caller, expected: Expected::Remembered }.wrap(&state);

    let ring = own.keys.ring();
    let permits = Semaphore::new(1);
    let allowance = Allowance::new(&permits);

    let (mut stream, challenge) = connect(own, to).await?;
    write(&mut stream, &ring, &challenge, Side::Initiator, &allowance, &request).await?;
    read(&mut stream, &ring, &challenge, Side::Acceptor, &allowance).await
}

/// The other living members in a response that are outdated.
///
/// `None` if it has no state, or one without the node `own`: the address may belong to another cluster by now.
fn outdated_in(own: &Options, response: &[u8]) -> Option<Vec<Outdated>> {
    let (_, response) = ResponseHead::split(response).ok()?;
    let mut state = State::decode(accepted_state(response).ok()?).ok()?;

    // A member's profile precedes its status.
    let mut profiles = BTreeMap::new();
    let mut outdated = Vec::new();
    while let Some(record) = state.next_record().ok()? {
        match record {
            Record::Profile(profile) => drop(profiles.insert(profile.id, profile)),
            Record::Member { member, .. } if member.is_up() && member.run.id != own.id => {
                let profile = profiles.get(&member.run.id);
                outdated.extend(profile.and_then(|it| Outdated::of_profile(own, it, member.run)));
            }
            _ => {}
        }
    }

    profiles.contains_key(&own.id).then_some(outdated)
}
