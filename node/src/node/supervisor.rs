//! Reports the node's state to systemd and feeds its watchdog, through `NOTIFY_SOCKET`. Without systemd, nothing is
//! sent.

use std::{
    env,
    ffi::OsStr,
    io,
    os::{
        linux::net::SocketAddrExt as _,
        unix::{
            ffi::OsStrExt as _,
            net::{SocketAddr, UnixDatagram},
        },
    },
    time::Duration,
};

use sd_notify::NotifyState;
use telemetry::Health;
use tokio::{runtime::Handle, task::JoinHandle};

/// The number of pings sent within one watchdog interval.
const PINGS_PER_INTERVAL: u32 = 4;

/// Reports that the node is listening. It need not have a leader, because the nodes of a new cluster start before it is
/// bootstrapped.
///
/// Returns the tasks that keep reporting the node's status.
pub(super) fn started(health: Health, watched: Vec<Handle>) -> impl Iterator<Item = JoinHandle<()>> {
    notify(NotifyState::Ready);
    let watchdog = sd_notify::watchdog_enabled().map(|time| {
        tokio::spawn(health::task("watchdog", feed_watchdog(time / PINGS_PER_INTERVAL, watched)))
    });
    watchdog.into_iter().chain([tokio::spawn(health::task("service_status", show_health(health)))])
}

pub(super) fn stopping() {
    notify(NotifyState::Stopping);
}

/// The line that `systemctl status` shows.
async fn show_health(health: Health) {
    let mut changes = health.watch();
    loop {
        notify(NotifyState::Status(&status(&health.reasons())));
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Pings the watchdog after running a task on each runtime in `watched`, so systemd restarts the node if one hangs. A
/// missing leader does not stop the pings, because a restart would not help.
async fn feed_watchdog(every: Duration, watched: Vec<Handle>) {
    loop {
        for threads in &watched {
            // Health: the caller gets the outcome.
            if threads.spawn(async {}).await.is_err() {
                return;
            }
        }
        notify(NotifyState::Watchdog);
        tokio::time::sleep(every).await;
    }
}

/// Formats the status as one line: reasons can quote other nodes, and systemd would read a second line as a command.
fn status(reasons: &[String]) -> String {
    match reasons {
        [] => "ready".to_owned(),
        _ => format!("not ready: {}", reasons.join("; ").replace(char::is_control, " ")),
    }
}

fn notify(state: NotifyState<'_>) {
    if let Some(Err(error)) = env::var_os("NOTIFY_SOCKET").map(|socket| send(&socket, &state)) {
        tracing::warn!(%error, "cannot notify systemd at NOTIFY_SOCKET");
    }
}

/// A name that begins with `@` is abstract, which the library does not know.
fn send(socket: &OsStr, state: &NotifyState<'_>) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(socket),
    };
    UnixDatagram::unbound()?.send_to_addr(format!("{state}\n").as_bytes(), &address?).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_cannot_give_orders_to_systemd() {
        assert_eq!(status(&["link: refused\nMAINPID=1".to_owned()]), "not ready: link: refused MAINPID=1");
    }

    #[test]
    fn an_abstract_socket_is_notified() {
        let name = format!("carillon-test-{}", std::process::id());
        let systemd = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
        send(format!("@{name}").as_ref(), &NotifyState::Ready).unwrap();
        let mut message = [0; 16];
        let len = systemd.recv(&mut message).unwrap();
        assert_eq!(&message[..len], b"READY=1\n");
    }
}
