//! `rutter run`: the time from a program's first passing check to DNS, and the wrapper's own memory.
//!
//! The wrapped program only sleeps. The benchmark answers the check in its place, and so knows when it passed.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::lookup::Resolver;
use crate::measure::{self, Spread};
use crate::process::{Server, private_directory, program};

const STARTS: usize = 15;
const LIMIT: Duration = Duration::from_secs(10);

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let server = Server::rutter()?;
    let resolver = Resolver::of(&server)?;
    let mut times = Vec::new();
    let mut megabytes = Vec::new();

    for number in 0..STARTS {
        let name = format!("app-{number}");
        let listener = TcpListener::bind("127.0.0.1:0")?;

        let mut command = program()?;
        command.args(["run", "-port=0", &format!("-name={name}")]);
        command.arg(format!("-http-addr=127.0.0.1:{}", server.http_port));
        command.arg(format!("-check-http=http://{}/", listener.local_addr()?));
        let wrapper = Server::run(command.args(["--", "sleep", "60"]), private_directory()?, 0, 0)?;

        let passed = pass_check(&listener)?;
        while resolver.addresses(&name)? == 0 {
            ensure!(passed.elapsed() < LIMIT, "{name} is not served: {}", wrapper.log()?);
            sleep(Duration::from_micros(500));
        }

        times.push(passed.elapsed().as_secs_f64() * 1e3);
        megabytes.push(measure::anonymous_bytes(wrapper.pid())? / 1e6);
    }

    println!("  ms from the first passing check to DNS: {}", Spread::of(times).show(1));
    println!("  MB of the wrapper, without the pages of files: {}", Spread::of(megabytes).show(1));
    Ok(())
}

/// Answers the next request, and returns the time of the response.
fn pass_check(listener: &TcpListener) -> Result<Instant> {
    loop {
        let (mut connection, _) = listener.accept()?;
        if connection.read(&mut [0; 4096])? > 0 {
            connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")?;
            return Ok(Instant::now());
        }
    }
}
