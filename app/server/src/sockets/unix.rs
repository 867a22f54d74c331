//! Binds a unix socket with its owner and permissions.

use anyhow::{Context, ensure};
use config::SocketAccess;
use net::Handover;
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::path::Path;

/// Listens at a path, in place of the socket of an earlier run. Nobody can connect before the permissions are set.
pub fn listen(
    path: &Path,
    access: &SocketAccess,
    handover: &mut Handover,
) -> anyhow::Result<OwnedFd> {
    let user = number(&access.user, os::users::user_id).context("unix_sockets.user")?;
    let group = number(&access.group, os::users::group_id).context("unix_sockets.group")?;

    let socket = match handover.take_unix(path) {
        // Nobody can reach an inherited socket whose file was removed.
        Some(socket) if path.exists() => socket,
        _ => bind(path)?,
    };

    if user.or(group).is_some() {
        chown(path, user, group).context("unix_sockets")?;
    }
    if let Some(mode) = access.mode {
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }
    // The kernel lowers this to its own limit.
    socket.listen(i32::MAX)?;

    handover.keep(&socket)?;
    Ok(socket.into())
}

fn bind(path: &Path) -> anyhow::Result<Socket> {
    if let Ok(old) = fs::symlink_metadata(path) {
        ensure!(
            old.file_type().is_socket() || old.len() == 0,
            "it exists and is no socket; remove it or choose another path"
        );
        ensure!(UnixStream::connect(path).is_err(), "another process listens there");
        fs::remove_file(path)?;
    }

    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    Ok(socket)
}

fn number(name: &Option<String>, find: fn(&str) -> Option<u32>) -> anyhow::Result<Option<u32>> {
    name.as_deref().map(|name| find(name).with_context(|| format!("{name} is unknown"))).transpose()
}
