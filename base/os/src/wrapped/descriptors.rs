//! The file descriptors that a wrapper shares with its program.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;

/// Replaces the inherited pipes and sockets, except standard error, by `/dev/null`.
///
/// The peer then sees it when the program closes its own copy. The numbers stay in use, because a flag may name one as
/// `/dev/fd/N`.
pub fn release_inherited_pipes() -> io::Result<()> {
    let null = File::options().read(true).write(true).open("/dev/null")?;

    for entry in std::fs::read_dir("/proc/self/fd")?.flatten() {
        let Ok(number) = entry.file_name().to_string_lossy().parse::<RawFd>() else { continue };
        let Ok(metadata) = std::fs::metadata(entry.path()) else { continue };
        let has_peer = metadata.file_type().is_fifo() || metadata.file_type().is_socket();
        if !has_peer || number == libc::STDERR_FILENO {
            continue;
        }

        // SAFETY: all descriptors that this process opens have FD_CLOEXEC, so no object owns one without that flag.
        unsafe {
            if libc::fcntl(number, libc::F_GETFD) == 0 {
                libc::dup2(null.as_raw_fd(), number);
            }
        }
    }
    Ok(())
}

/// Waits until a short line can be written to standard error without blocking. Returns false after `limit`.
pub fn stderr_has_room(limit: Duration) -> bool {
    let mut request = libc::pollfd { fd: libc::STDERR_FILENO, events: libc::POLLOUT, revents: 0 };
    let milliseconds = limit.as_millis().try_into().unwrap_or(i32::MAX);

    // SAFETY: the pointer is to one valid element.
    unsafe { libc::poll(&raw mut request, 1, milliseconds) == 1 }
}
