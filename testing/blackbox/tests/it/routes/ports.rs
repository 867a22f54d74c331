//! The routes of ports at the TCP proxy of a machine that has joined with `-proxy` and nothing else.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::invited::Founder;
use blackbox::own_machine::on_own_machine;
use blackbox::wait::SOON;

/// The port of the route.
const PORT: u16 = 5432;

/// A server that responds to each line with its name.
struct Database {
    name: &'static str,
    port: u16,
}

impl Database {
    fn start(name: &'static str) -> Result<Database> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let port = listener.local_addr()?.port();

        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(move || {
                    for _ in BufReader::new(&stream).lines().map_while(Result::ok) {
                        let _client_is_gone = (&stream).write_all(format!("{name}\n").as_bytes());
                    }
                });
            }
        });
        Ok(Database { name, port })
    }

    fn register(&self, cli: &Cli, service: &str, tag: &str) -> Result<()> {
        let Database { name, port } = self;

        rutter(
            cli,
            &format!("services register -name={service} -id={name} -port={port} -tag={tag}"),
        )
    }
}

/// A connection through the proxy.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open() -> Result<Connection> {
        let stream = TcpStream::connect(("127.0.0.1", PORT))?;
        stream.set_read_timeout(Some(SOON))?;

        Ok(Connection(BufReader::new(stream)))
    }

    /// Opens connections until one reaches this server.
    fn to(name: &str) -> Result<Connection> {
        eventually(name, || {
            let mut connection = Connection::open()?;
            connection.reaches(name)?;
            Ok(connection)
        })
    }

    fn server(&mut self) -> Result<String> {
        self.0.get_mut().write_all(b"\n")?;

        let mut line = String::new();
        self.0.read_line(&mut line)?;
        Ok(line.trim().to_owned())
    }

    fn reaches(&mut self, name: &str) -> Result<()> {
        let server = self.server()?;

        ensure!(server == name, "the connection leads to {server:?}");
        Ok(())
    }

    /// Waits for the reset without sending anything.
    fn expect_reset(mut self) -> Result<()> {
        let read = self.0.read_line(&mut String::new()).map_err(|error| error.kind());

        ensure!(read == Err(ErrorKind::ConnectionReset), "{read:?}");
        Ok(())
    }
}

fn rutter(cli: &Cli, command: &str) -> Result<()> {
    cli.output(&Vec::from_iter(command.split(' '))).map(drop)
}

fn only_reaches(name: &str) -> Result<()> {
    (0..20).try_for_each(|_| Connection::open()?.reaches(name))
}

fn becomes_closed() -> Result<()> {
    eventually("a closed port", || {
        ensure!(Connection::open().is_err(), "it is open");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: root"]
fn the_proxy_of_a_joined_machine_follows_the_tag_and_closes_connections_on_request() -> Result<()> {
    on_own_machine(&[], || {
        let founder = Founder::init(&[])?;
        let invited = founder.invite(&["-proxy"])?;
        let _agent = invited.start()?;
        let operator = &founder.operator;

        let [one, two] = [Database::start("one")?, Database::start("two")?];
        one.register(operator, "pg", "primary")?;
        two.register(operator, "pg", "replica")?;

        // A plain service port leads to both, until it gets a tag.
        rutter(operator, "services port pg 5432")?;
        let mut to_two = Connection::to("two")?;
        let mut to_one = Connection::to("one")?;

        rutter(operator, "route set :5432 pg -tag=primary")?;
        eventually("only the primary", || only_reaches("one"))?;
        to_two.reaches("two")?;

        rutter(operator, "route set :5432 pg -close-connections")?;
        to_two.expect_reset()?;
        to_one.reaches("one")?;

        one.register(operator, "pg", "replica")?;
        to_one.expect_reset()?;
        becomes_closed()?;

        two.register(operator, "pg", "primary")?;
        let to_two = Connection::to("two")?;
        only_reaches("two")?;

        rutter(operator, "route set :5432 pg -tag=replica")?;
        to_two.expect_reset()?;
        only_reaches("one")?;

        // The new tag shows that the proxy has seen the group, and goes on serving the port.
        rutter(operator, "route set :5432 pg -tag=primary -group=external -force")?;
        eventually("only the primary", || only_reaches("two"))
    })
}

#[test]
#[ignore = "full tier: root"]
fn switches_between_services_fail_no_connection_and_a_local_instance_keeps_its_port() -> Result<()>
{
    on_own_machine(&[], || {
        let founder = Founder::init(&[])?;
        let invited = founder.invite(&["-proxy", "-service=pg"])?;
        let agent = invited.start()?;
        let operator = &founder.operator;

        for name in ["pg", "mysql"] {
            Database::start(name)?.register(operator, name, "primary")?;
        }
        rutter(operator, "route set :5432 pg -tag=primary")?;
        let mut first = Connection::to("pg")?;

        for name in ["mysql", "pg"].repeat(5) {
            thread::scope(|scope| {
                let command = format!("route set :5432 {name} -tag=primary");
                let switch = scope.spawn(move || rutter(operator, &command));

                await_without_failure(name)?;
                switch.join().expect("a command does not panic")
            })?;
        }
        first.reaches("pg")?;

        let local = agent.cli().env("CONSUL_HTTP_TOKEN", &invited.services_token()?);
        rutter(&local, "services register -name=pg -id=local -port=5432 -tag=replica")?;
        becomes_closed()?;
        eventually("the reason", || {
            let sinks = agent.cli().env("CONSUL_HTTP_TOKEN", &founder.token).run(&["sinks"])?;

            contains(&sinks.out, &["port 5432 belongs to an instance of the service pg"])
        })
    })
}

/// Opens one connection after the other until one reaches this server. Each must reach some server.
fn await_without_failure(name: &str) -> Result<()> {
    let deadline = Instant::now() + SOON;

    loop {
        let server = Connection::open()?.server()?;
        if server == name {
            return Ok(());
        }

        ensure!(!server.is_empty(), "a connection was closed without a response");
        ensure!(Instant::now() < deadline, "the port still leads to {server}");
    }
}
