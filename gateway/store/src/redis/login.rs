//! The Redis user and its password, which may change while the store is in use.
//!
//! New connections log in with the current password, and open ones send `AUTH` with it. Redis keeps a
//! connection whose password was removed, but Amazon ElastiCache and MemoryDB close an IAM connection
//! 12 hours after its last `AUTH`. A subscribed connection cannot send `AUTH`. If the server closes it,
//! it is restored like after any other failure.

use std::fmt;
use std::time::Duration;

use redis::RedisConnectionInfo;
use redis::aio::MultiplexedConnection;
use tokio::sync::watch;

/// The pause after a refused `AUTH`. The server may learn the password later than the gateway.
const RETRY_EVERY: Duration = Duration::from_secs(5);

/// The login of a [`RedisStore`](super::RedisStore) at its servers or at its sentinels. Clones share
/// the password.
#[derive(Clone)]
pub struct RedisLogin(watch::Sender<RedisConnectionInfo>);

impl RedisLogin {
    pub(super) fn new(info: RedisConnectionInfo) -> Self {
        Self(watch::Sender::new(info))
    }

    /// Replaces the password, for new and open connections. An open connection stays in use if the
    /// server refuses the new one.
    pub fn set_password(&self, password: &str) {
        self.0.send_modify(|info| *info = info.clone().set_password(password));
    }

    pub(super) fn db(&self) -> i64 {
        self.0.borrow().db()
    }

    /// The current login, and a receiver of all later ones.
    pub(super) fn current(&self) -> (RedisConnectionInfo, watch::Receiver<RedisConnectionInfo>) {
        let mut changes = self.0.subscribe();
        let info = changes.borrow_and_update().clone();
        (info, changes)
    }
}

impl fmt::Debug for RedisLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisLogin").finish_non_exhaustive()
    }
}

/// Authenticates an open connection with each new password.
pub(super) async fn renew(
    mut connection: MultiplexedConnection,
    mut changes: watch::Receiver<RedisConnectionInfo>,
) {
    let mut is_refused = false;
    loop {
        tokio::select! {
            Ok(()) = changes.changed() => is_refused = false,
            () = tokio::time::sleep(RETRY_EVERY), if is_refused => {}
            else => return,
        }
        let mut command = redis::cmd("AUTH");
        {
            let login = changes.borrow_and_update();
            command.arg(login.username()).arg(login.password());
        }
        let result = command.exec_async(&mut connection).await;
        let was_refused = std::mem::replace(&mut is_refused, result.is_err());
        if let Err(error) = result
            && !was_refused
        {
            // Only the code: the text of an error can quote the command.
            tracing::warn!(
                code = error.code(),
                "Redis refuses the new password; open connections keep their login, and new ones will fail"
            );
        }
    }
}
