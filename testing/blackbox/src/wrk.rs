//! `wrk`, which sends requests as fast as they are answered, and counts those that fail.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;

use crate::server::{Launch, Process};
use crate::tools::find;
use crate::wait::{SOON, until, until_true};

/// Longer than any test; a test ends it earlier.
const LONGEST: &str = "300s";

/// Clients that send requests until [`Wrk::end`].
#[derive(Debug)]
pub struct Wrk(Process);

/// What the clients have counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counted {
    /// Responses.
    pub requests: u64,
    /// Connections that failed or were reset, requests without a response in time, and responses with an error.
    pub failed: u64,
}

impl Wrk {
    /// Starts clients, each with a connection that it keeps or, with the header `Connection: close`, opens for each
    /// request.
    pub fn start(to: SocketAddr, clients: usize, headers: &[&str]) -> Result<Wrk> {
        let program = find("wrk").context("wrk is not installed")?;
        let clients = clients.to_string();
        let url = format!("http://{to}/");
        let mut words = vec!["--threads", "1", "--connections", &clients, "--duration", LONGEST];
        words.extend(["--timeout", "10s"]);
        headers.iter().for_each(|header| words.extend(["--header", *header]));
        words.push(&url);
        let wrk = Launch::bare(&words).program(&program).spawn()?;
        // Before it handles this signal, its end would be one without a result.
        until_true("the start of wrk", SOON, || catches(wrk.pid(), Signal::SIGINT))?;
        Ok(Wrk(wrk))
    }

    /// Ends the clients.
    pub fn end(self) -> Result<Counted> {
        self.ended().map(|(counted, _)| counted)
    }

    fn ended(mut self) -> Result<(Counted, String)> {
        // The signal ends its sleep. One that arrives before the sleep has begun, or in another thread, does not.
        until("the end of wrk", SOON, || {
            if self.0.ended()?.is_none() {
                self.0.signal(Signal::SIGINT)?;
                bail!("it is still running");
            }
            Ok(())
        })?;
        let status = self.0.wait_end(SOON)?;
        let output = self.0.output();
        ensure!(status.success(), "wrk: {status}: {output}");
        let counted = counted(&output);
        Ok((counted.with_context(|| format!("unexpected output of wrk: {output}"))?, output))
    }

    /// Ends the clients, and requires that none of their requests has failed.
    pub fn lost_nothing(self) -> Result<u64> {
        let (counted, output) = self.ended()?;
        ensure!(counted.failed == 0 && counted.requests > 0, "{output}");
        Ok(counted.requests)
    }
}

/// Whether a process handles a signal.
fn catches(pid: u32, signal: Signal) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    caught.is_some_and(|mask| mask >> (signal as u64 - 1) & 1 == 1)
}

/// Reads the output of `wrk`. It has lines about errors only if there are any.
pub fn counted(output: &str) -> Option<Counted> {
    let number = |text: &str| text.trim().parse::<u64>().ok();
    let mut counted = None;
    let mut failed = 0;
    for line in output.lines().map(str::trim) {
        if let Some((requests, _)) = line.split_once(" requests in ") {
            counted = Some(number(requests)?);
        } else if let Some(errors) = line.strip_prefix("Socket errors: ") {
            let counts = errors.split(", ").filter_map(|one| number(one.split_once(' ')?.1));
            failed += counts.sum::<u64>();
        } else if let Some(responses) = line.strip_prefix("Non-2xx or 3xx responses: ") {
            failed += number(responses)?;
        }
    }
    counted.map(|requests| Counted { requests, failed })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addresses::ClosedPort;
    use crate::nginx::nginx;
    use crate::tools::require;

    #[test]
    #[ignore = "full tier: other programs"]
    fn clients_are_counted_until_their_end() -> Result<()> {
        require(&["nginx", "wrk"]);
        let addr = ClosedPort::reserve()?.addr;
        let _nginx = nginx(&[addr])?;
        for headers in [&[][..], &["Connection: close"]] {
            ensure!(Wrk::start(addr, 10, headers)?.lost_nothing()? > 0);
        }
        Ok(())
    }

    #[test]
    fn the_counts_of_wrk_are_read() {
        let good = "Running 1s test @ http://127.0.0.1:80/\n  1 threads and 10 connections\n  \
            4512 requests in 1.00s, 1.07MB read\nRequests/sec:   4512.00\n";
        assert_eq!(counted(good), Some(Counted { requests: 4512, failed: 0 }));
        let bad = "  10 requests in 1.00s, 1.07MB read\n  \
            Socket errors: connect 1, read 2, write 3, timeout 4\n  Non-2xx or 3xx responses: 5\n";
        assert_eq!(counted(bad), Some(Counted { requests: 10, failed: 15 }));
        assert_eq!(counted("unable to connect\n"), None);
    }
}
