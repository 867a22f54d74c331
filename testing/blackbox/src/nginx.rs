//! A real nginx that returns the address and port at which it received the request.

use std::net::SocketAddr;

use anyhow::{Context, Result};

use crate::server::{Launch, Process};
use crate::tools::find;
use crate::wait::{SOON, until};

/// Starts nginx at these addresses, and waits until it listens at them.
pub fn nginx(at: &[SocketAddr]) -> Result<Process> {
    let program = find("nginx").context("nginx is not installed")?;
    let launch = Launch::bare(&[]).program(&program);
    let dir = launch.dir().display().to_string();
    let file = launch.dir().join("nginx.conf");
    let listen: String = at.iter().map(|addr| format!("listen {addr} backlog=4096;\n")).collect();
    let user = if nix::unistd::geteuid().is_root() { "user root;" } else { "" };
    let text = format!(
        "daemon off; master_process off; {user} pid {dir}/pid; error_log stderr;
        events {{ worker_connections 4096; }}
        http {{
            access_log off; client_body_temp_path {dir}/body; proxy_temp_path {dir}/proxy;
            fastcgi_temp_path {dir}/fastcgi; uwsgi_temp_path {dir}/uwsgi; scgi_temp_path {dir}/scgi;
            server {{
                {listen}
                location / {{ return 200 $server_addr:$server_port; }}
            }}
        }}"
    );
    std::fs::write(&file, text)?;
    let process = launch.args(&["-p", &dir, "-c"]).args(&[file]).spawn()?;
    for addr in at {
        until(&format!("nginx at {addr}"), SOON, || Ok(std::net::TcpStream::connect(addr)?))?;
    }
    Ok(process)
}
