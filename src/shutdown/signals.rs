//! The signals of the operating system.

use std::io;

use super::stop::Trigger;

/// Listens from now on. The future drops `begin` at the first signal, and ends at a later Ctrl-C.
#[cfg(unix)]
pub(super) fn listen(begin: Trigger) -> io::Result<impl Future<Output = ()> + Send> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        super::stop::race(terminate.recv(), interrupt.recv()).await;
        drop(begin);
        interrupt.recv().await;
    })
}

/// Listens from now on. The future drops `begin` at the first signal, and ends at a later Ctrl-C.
#[cfg(windows)]
pub(super) fn listen(begin: Trigger) -> io::Result<impl Future<Output = ()> + Send> {
    let mut terminate = tokio::signal::windows::ctrl_shutdown()?;
    let mut interrupt = tokio::signal::windows::ctrl_c()?;
    Ok(async move {
        super::stop::race(terminate.recv(), interrupt.recv()).await;
        drop(begin);
        interrupt.recv().await;
    })
}
