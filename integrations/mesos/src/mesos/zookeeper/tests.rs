//! The masters are followed through a ZooKeeper on loopback that the test plays.

use super::*;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Notify, mpsc};
use tokio_util::task::AbortOnDropHandle;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The nodes below `/mesos`; `None` if that does not exist.
type Nodes = Option<BTreeMap<&'static str, &'static str>>;

/// A server with one session at a time.
#[derive(Default)]
struct Played {
    nodes: Mutex<Nodes>,
    changed: Notify,
    /// Ends the session.
    cut: Notify,
}

impl Played {
    async fn serve(self: Arc<Played>, listener: TcpListener) {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::select! {
                ended = self.session(stream) => assert!(ended.is_err(), "a session ends with an error"),
                () = self.cut.notified() => {}
            }
        }
    }

    async fn session(&self, stream: TcpStream) -> io::Result<Infallible> {
        let (mut from, mut to) = stream.into_split();
        let connect = read(&mut from).await?;
        assert_eq!(connect.len(), 45);
        let connected = [&[0; 4][..], &9000_i32.to_be_bytes(), &[0; 8], &[0; 20]].concat();
        write(&mut to, &connected).await?;
        let (sender, mut requests) = mpsc::unbounded_channel();
        let _reading = AbortOnDropHandle::new(tokio::spawn(async move {
            while let Ok(request) = read(&mut from).await
                && sender.send(request).is_ok()
            {}
        }));
        let mut is_watched = false;
        loop {
            let request = tokio::select! {
                request = requests.recv() => request.ok_or(io::ErrorKind::UnexpectedEof)?,
                () = self.changed.notified() => {
                    if std::mem::take(&mut is_watched) {
                        let event = [&(-1_i32).to_be_bytes()[..], &[0; 12], &[0; 12]].concat();
                        write(&mut to, &event).await?;
                    }
                    continue;
                }
            };
            let number = &request[..4];
            let operation = request[7];
            if operation == 11 {
                write(&mut to, &[number, &[0; 12]].concat()).await?;
                continue;
            }
            let path = String::from_utf8_lossy(&request[12..request.len() - 1]).into_owned();
            let response = self.response(operation, &path);
            is_watched |= operation == 8 && response.is_some();
            let (error, body) = response.map_or((-101_i32, Vec::new()), |body| (0, body));
            let response = [number, &[0; 8], &error.to_be_bytes(), &body].concat();
            write(&mut to, &response).await?;
        }
    }

    fn response(&self, operation: u8, path: &str) -> Option<Vec<u8>> {
        let nodes = self.nodes.lock().unwrap();
        let nodes = nodes.as_ref()?;
        if operation == 8 {
            assert_eq!(path, "/mesos");
            let count = i32::try_from(nodes.len()).unwrap().to_be_bytes();
            let names = nodes.keys().flat_map(|name| buffer(name));
            return Some(count.into_iter().chain(names).collect());
        }
        let data = nodes.get(path.strip_prefix("/mesos/").unwrap())?;
        // Statistics follow the data.
        Some([buffer(data), vec![0; 68]].concat())
    }

    fn set(&self, nodes: &[(&'static str, &'static str)]) {
        *self.nodes.lock().unwrap() = Some(nodes.iter().copied().collect());
        self.changed.notify_one();
    }
}

fn buffer(text: &str) -> Vec<u8> {
    [&i32::try_from(text.len()).unwrap().to_be_bytes()[..], text.as_bytes()].concat()
}

async fn read(stream: &mut OwnedReadHalf) -> io::Result<Vec<u8>> {
    let length = stream.read_i32().await?;
    let mut message = vec![0; usize::try_from(length).unwrap()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn write(stream: &mut OwnedWriteHalf, message: &[u8]) -> io::Result<()> {
    stream.write_i32(i32::try_from(message.len()).unwrap()).await?;
    stream.write_all(message).await
}

const FIRST: &str = r#"{"address":{"ip":"10.0.0.1","port":5050}}"#;
const SECOND: &str = r#"{"address":{"ip":"10.0.0.2","port":5050}}"#;

#[tokio::test]
async fn masters_are_followed_through_every_change() {
    let played = Arc::new(Played::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Its port refuses connections from now on.
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let address = listener.local_addr().unwrap();
    let _serving = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&played).serve(listener)));
    let directory = Directory::parse(&format!("zk://{closed},{address}/mesos/")).unwrap();
    let (sender, mut found) = watch::channel(Found::default());
    let _following = AbortOnDropHandle::new(tokio::spawn(directory.follow(sender)));
    let mut until = async |masters: &[&str], cause: Option<&str>| {
        let holds = |found: &Found| {
            let hosts = found.masters.iter().map(|at| at.host.as_str());
            hosts.eq(masters.iter().copied())
                && found.failure.as_ref().map(|failure| failure.cause) == cause
        };
        let waited = timeout(TIMEOUT, found.wait_for(holds)).await.map(drop);
        assert!(waited.is_ok(), "not {masters:?}, {cause:?}: {:?}", found.borrow());
    };
    until(&[], Some("no master in ZooKeeper")).await;
    played.set(&[("log_replicas", ""), ("json.info_2", SECOND)]);
    until(&["10.0.0.2"], None).await;
    played.set(&[("json.info_1", FIRST), ("json.info_2", SECOND)]);
    until(&["10.0.0.1", "10.0.0.2"], None).await;
    played.cut.notify_one();
    until(&["10.0.0.1", "10.0.0.2"], Some("ZooKeeper cannot be read")).await;
    *played.nodes.lock().unwrap() = Some([("json.info_2", SECOND)].into());
    until(&["10.0.0.2"], None).await;
}

#[test]
fn a_directory_has_servers_and_a_path() {
    let server = |host: &str, port| HostPort { host: host.into(), port };
    for (text, expected) in [
        ("zk://h1:2181,h2/mesos", Some((vec![server("h1", 2181), server("h2", 2181)], "/mesos"))),
        ("zk://[fd00::1]:2182/a/b/", Some((vec![server("fd00::1", 2182)], "/a/b"))),
        ("zk://h1:2181", None),
        ("zk://h1:2181/", None),
        ("zk://h1:x/mesos", None),
        ("zk:///mesos", None),
        ("h1:2181/mesos", None),
    ] {
        let expected = expected.map(|(servers, path)| Directory {
            servers,
            path: path.to_owned(),
            login: None,
        });
        assert_eq!(Directory::parse(text).ok(), expected, "{text}");
    }
    assert_eq!(
        Directory::parse("zk://me:a@b@h1/mesos").unwrap().login.unwrap().0.as_str(),
        "me:a@b"
    );
    let secret = Directory::parse("zk://me:secret@h1").unwrap_err();
    assert!(!secret.contains("secret"), "{secret}");
}
