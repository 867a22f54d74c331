//! The new machine's side: finds a server, verifies it, and only then sends the secret. Nothing here writes a file.

use super::trust::{self, Distrust};
use super::{Invitation, RedeemError};
use crate::protocol::invitations::{
    Application, Cause, Granted, Hello, Introduction, MAX_RESPONSE_BYTES, Verdict, receive, send,
};
use crate::protocol::servers::ClusterSettings;
use algorithms::Backoff;
use algorithms::backoff::jittered;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::acl::{InvitedRole, Secret};
use model::authority::PeerAuthority;
use net::peers::INVITED_GREETING;
use net::tls::{Connection, HandshakeError, Trust};
use pki::{Algorithm, Certificate, Key};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

/// The head start of each server before the next is tried too, so that a lost server costs no timeout.
const HEAD_START: Duration = Duration::from_millis(250);

/// The time to reach and verify a server, and again for its verdict. A server closes the connection after as long.
const STEP_LIMIT: Duration = Duration::from_secs(7);

/// How long new attempts begin while no server responds.
const UNREACHABLE_PATIENCE: Duration = Duration::from_secs(5);

/// How long new attempts begin after a server has responded. That covers an election, and the time until the members
/// notice the failure of this machine's predecessor.
const UNDECIDED_PATIENCE: Duration = Duration::from_secs(30);

/// How long the start of a node that is set up may be delayed by asking whether it is still admitted.
const BRIEF_LIMIT: Duration = Duration::from_secs(2);

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(500));

/// The pause between attempts once the usual patience is over. A whole group of machines may be waiting.
const WAITING_PAUSE: Duration = Duration::from_secs(2);

/// How long a machine tries while the servers are unreachable or cannot decide.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Patience {
    /// One short attempt, for a node that starts anyway.
    Brief,
    /// A few seconds, and longer once a server has responded.
    #[default]
    Usual,
    /// At least this long.
    Wait(Duration),
}

/// The machine that redeems an invitation.
#[derive(Debug, Clone, Default)]
pub struct Applicant {
    /// The node's name, or the host name of an operator's machine.
    pub node: String,
    /// A secret that the machine has stored durably. A retry with the same secret takes no second use.
    pub secret: Secret,
    /// The DNS names for a node's first certificate.
    pub dns_names: Vec<String>,
    /// The addresses for that certificate.
    pub addresses: Vec<IpAddr>,
    /// If this is set, the servers of any other datacenter refuse the machine.
    pub datacenter: Option<String>,
    /// For the founder of a datacenter, once it has created its CA: the roots that the primary is to trust, as PEM.
    pub roots: String,
    /// Whether the machine has already joined with this invitation, and only asks in case it has lost its admission.
    pub is_repeated: bool,
    /// The ID with which the node will start, unless it gets a random one.
    pub node_id: Option<Uuid>,
    /// For a machine that is a member: the roots that it has, as PEM. It applies only to the cluster that they are of.
    pub own_roots: String,
    /// How long it tries.
    pub patience: Patience,
}

/// All that a machine gets for its invitation. In each list of addresses, the responding server comes first.
#[derive(Clone, Default)]
pub struct Welcome {
    /// What the machine has become.
    pub role: InvitedRole,
    /// The cluster's datacenter.
    pub datacenter: String,
    /// Its DNS domain.
    pub domain: String,
    /// The first label of its trust domain.
    pub cluster_id: String,
    /// The gossip port of each server, as `ip:port`.
    pub gossip_addresses: Vec<String>,
    /// The servers' port of each server.
    pub server_addresses: Vec<String>,
    /// Where the servers serve HTTPS, if they all use the port of the responding server.
    pub https_addresses: Vec<String>,
    /// The root certificates as PEM.
    pub roots: String,
    /// A node's certificate as PEM.
    pub chain: String,
    /// The key of that certificate, which has never left this process.
    pub key: Secret,
    /// The other files of a node's data directory, by their paths. They contain the gossip keys.
    pub files: Vec<(String, String)>,
    /// The services that the machine may register.
    pub services: Vec<String>,
    /// The token for the user's commands. Except on a client agent, it is a management token.
    pub user_token: Secret,
    /// A node's `acl.tokens.agent`.
    pub agent_token: Option<Secret>,
    /// A node's `acl.tokens.dns`.
    pub dns_token: Option<Secret>,
    /// A token with only the identities of `services`, if there are any.
    pub service_token: Option<Secret>,
    /// The reading token of a load balancer.
    pub load_balancer_token: Option<Secret>,
    /// For a server: the secret of the cluster's scheduled backups, if they have one.
    pub backup_secret: Option<Secret>,
    /// The primary datacenter, if that is not the machine's own.
    pub primary: Option<String>,
    /// For the founder of a datacenter: the WAN gossip port of the primary's servers.
    pub wan_addresses: Vec<String>,
    /// For a server: the CAs of the other datacenters.
    pub peers: Vec<PeerAuthority>,
    /// For a server: the blocks of the other servers.
    pub settings: ClusterSettings,
}

/// Redeems an invitation at any of its servers, and retries while the obstacle may pass.
pub async fn redeem(
    invitation: &Invitation,
    applicant: &Applicant,
) -> Result<Welcome, RedeemError> {
    let key = Key::generate(Algorithm::P256)
        .map_err(|error| RedeemError::Refused(format!("cannot create a key: {error}")))?;
    let application = Application {
        secret: invitation.secret_text(),
        role: invitation.role.number().into(),
        name: applicant.node.clone(),
        machine_secret: applicant.secret.0.to_string(),
        public_key: key.public().der(),
        dns_names: applicant.dns_names.clone(),
        addresses: applicant.addresses.iter().map(ToString::to_string).collect(),
        datacenter: applicant.datacenter.clone(),
        roots: applicant.roots.clone(),
        is_repeated: applicant.is_repeated,
        node_id: applicant.node_id.map(|id| id.as_bytes().to_vec()).unwrap_or_default(),
    };

    let cluster =
        trust::certificates(&applicant.own_roots).first().and_then(Certificate::trust_domain);
    let errand = Errand { invitation, application, cluster };

    let granted = match applicant.patience {
        Patience::Brief => {
            let once = timeout(BRIEF_LIMIT, attempt(&errand, &invitation.servers));
            once.await
                .map_err(|_| RedeemError::Undecided("no server has responded in time".to_owned()))?
        }
        Patience::Usual => retry(&errand, Duration::ZERO).await,
        Patience::Wait(limit) => retry(&errand, limit).await,
    };
    Ok(welcome(invitation.role, granted?, &key))
}

/// What each attempt needs.
struct Errand<'i> {
    invitation: &'i Invitation,
    application: Application,
    /// The trust domain of the cluster in which the machine is a member already.
    cluster: Option<String>,
}

/// Applies until the servers decide, or until both the usual patience and `wait` are over.
async fn retry(errand: &Errand<'_>, wait: Duration) -> Result<Granted, RedeemError> {
    let began = Instant::now();
    let mut backoff = BACKOFF;
    let mut servers = errand.invitation.servers.clone();
    let mut may_be_used = false;

    loop {
        let mut error = match attempt(errand, &servers).await {
            Ok(granted) => return Ok(granted),
            Err(
                error @ (RedeemError::Refused(_) | RedeemError::Removed(_) | RedeemError::Unneeded),
            ) => {
                return Err(error);
            }
            Err(error) => error,
        };

        // A later failure to reach a server says nothing about the outcome of an earlier application.
        if may_be_used && !error.may_be_used() {
            error = RedeemError::Undecided(error.to_string());
        }
        may_be_used = error.may_be_used();

        let patience = match error {
            RedeemError::Unreachable(_) => UNREACHABLE_PATIENCE.max(wait),
            RedeemError::Undecided(_) => UNDECIDED_PATIENCE.max(wait),
            // At its first boot, a machine may run this before its clock is set.
            RedeemError::WrongClock(_) => wait,
            _ => Duration::ZERO,
        };
        if began.elapsed() >= patience || servers.is_empty() {
            return Err(error);
        }

        // The first server may be cut off from the leader.
        servers.rotate_left(1);
        let is_waiting = began.elapsed() >= UNDECIDED_PATIENCE;
        sleep(if is_waiting { jittered(WAITING_PAUSE) } else { backoff.next_wait() }).await;
    }
}

/// A connection to a server that has proven to be of the invitation's cluster.
struct Verified {
    stream: Connection,
    /// The trust domain in its certificate.
    cluster: Option<String>,
}

async fn attempt(errand: &Errand<'_>, servers: &[String]) -> Result<Granted, RedeemError> {
    let Errand { invitation, application, .. } = errand;
    let Verified { mut stream, cluster } =
        first_verified(servers.iter().map(|it| reach_host(invitation, it))).await?;

    if errand.cluster.is_some() && errand.cluster != cluster {
        return Err(RedeemError::MemberOfOther);
    }

    let exchange = async {
        send(&mut stream, application).await?;
        receive::<Verdict>(&mut stream, MAX_RESPONSE_BYTES).await
    };

    match timeout(STEP_LIMIT, exchange).await {
        Ok(Ok(Verdict { granted: Some(granted), .. })) => Ok(granted),
        Ok(Ok(Verdict { refusal: Some(refusal), .. })) => Err(match refusal.cause() {
            Cause::Final => RedeemError::Refused(refusal.text),
            Cause::Temporary => RedeemError::Undecided(refusal.text),
            Cause::Removed => RedeemError::Removed(refusal.text),
            Cause::StillAdmitted => RedeemError::Unneeded,
        }),
        _ => Err(RedeemError::Undecided("the server's response was lost".to_owned())),
    }
}

/// Runs staggered attempts, and returns the first connection to a verified server, or else the most telling error.
async fn first_verified(
    attempts: impl Iterator<Item = impl Future<Output = Result<Verified, RedeemError>>>,
) -> Result<Verified, RedeemError> {
    let mut running = FuturesUnordered::new();
    for (nth, attempt) in (0..).zip(attempts) {
        running.push(async move {
            sleep(HEAD_START * nth).await;
            attempt.await
        });
    }

    let mut unreached = Vec::new();
    let mut distrusted = None;
    while let Some(result) = running.next().await {
        match result {
            Ok(verified) => return Ok(verified),
            Err(RedeemError::Unreachable(cause)) => unreached.push(cause),
            // Only a genuine server reports the clock, whereas another address may have been given away.
            Err(error @ RedeemError::WrongClock(_)) => distrusted = Some(error),
            Err(error) => distrusted = distrusted.or(Some(error)),
        }
    }

    unreached.sort();
    Err(distrusted.unwrap_or_else(|| RedeemError::Unreachable(unreached.join("; "))))
}

/// Reaches a server at any address of a host, whose name may stand for all servers.
async fn reach_host(invitation: &Invitation, host: &str) -> Result<Verified, RedeemError> {
    let reaching = async {
        let addresses = lookup_host(host).await.map_err(|error| unreachable(host, error))?;
        first_verified(addresses.map(|address| reach(invitation, address))).await
    };

    timeout(STEP_LIMIT, reaching).await.map_err(|_| unreachable(host, "connection timed out"))?
}

async fn reach(invitation: &Invitation, address: SocketAddr) -> Result<Verified, RedeemError> {
    let stream = TcpStream::connect(address).await.map_err(|error| unreachable(address, error))?;
    stream.set_nodelay(true).map_err(|error| unreachable(address, error))?;

    // The handshake only proves that the server has the key of its certificate. The certificate is verified below,
    // once the server has sent the root.
    let config = Arc::new(net::tls::client(Trust::Anybody).with_no_client_auth());
    let stream = match net::tls::open(config, stream, &address.ip().to_string()).await {
        Ok(stream) => stream,
        Err(HandshakeError::NotTls) => return Err(RedeemError::OtherCluster(address.to_string())),
        Err(error) => return Err(unreachable(address, error)),
    };

    // Skipping an unreadable certificate would verify another one than the handshake has used.
    let presented = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let chain: Vec<_> = presented.iter().map_while(|der| Certificate::from_der(der)).collect();

    let mut stream: Connection = Box::new(stream);
    let introduction = greet(&mut stream, invitation)
        .await
        .map_err(|_| unreachable(address, "it accepts no invitations; it may be starting"))?;

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    match trust::verify(&invitation.root_hash, &chain, &introduction, now.cast_signed()) {
        Ok(()) => {
            Ok(Verified { stream, cluster: chain.first().and_then(Certificate::trust_domain) })
        }
        Err(Distrust::OtherCluster) => Err(RedeemError::OtherCluster(address.to_string())),
        Err(Distrust::WrongClock(ahead)) => Err(RedeemError::WrongClock(ahead)),
        Err(Distrust::Expired) => Err(unreachable(address, "its certificate is not valid now")),
    }
}

async fn greet(stream: &mut Connection, invitation: &Invitation) -> io::Result<Introduction> {
    stream.write_all(INVITED_GREETING).await?;
    send(stream, &Hello { invitation: invitation.id.0 }).await?;
    receive(stream, MAX_RESPONSE_BYTES).await
}

fn unreachable(address: impl std::fmt::Display, cause: impl std::fmt::Display) -> RedeemError {
    RedeemError::Unreachable(format!("{address}: {cause}"))
}

fn welcome(role: InvitedRole, granted: Granted, key: &Key) -> Welcome {
    let peers = granted.peers.into_iter().map(|(datacenter, roots)| PeerAuthority {
        datacenter: datacenter.into(),
        roots: roots.into(),
        is_shut_out: false,
    });

    Welcome {
        role,
        datacenter: granted.datacenter,
        domain: granted.domain,
        cluster_id: granted.cluster_id,
        gossip_addresses: granted.gossip_addresses,
        server_addresses: granted.server_addresses,
        https_addresses: granted.https_addresses,
        roots: granted.roots,
        chain: granted.chain,
        key: secret(key.pem()),
        files: granted.files.into_iter().collect(),
        services: granted.services,
        user_token: secret(granted.user_token),
        agent_token: granted.agent_token.map(secret),
        dns_token: granted.dns_token.map(secret),
        service_token: granted.service_token.map(secret),
        load_balancer_token: granted.load_balancer_token.map(secret),
        backup_secret: granted.backup_secret.map(secret),
        primary: granted.primary,
        wan_addresses: granted.wan_addresses,
        peers: peers.collect(),
        settings: granted.settings.unwrap_or_default(),
    }
}

fn secret(text: String) -> Secret {
    Secret(text.into())
}
