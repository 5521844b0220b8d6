//! Opens the client's own connections. The login and the first commands travel in one write, which saves a round trip for each.
//!
//! A server runs what follows a failed login, as its default user. So those commands must change nothing.

use leasehold_proto::Moment;
use leasehold_proto::trouble::Trouble;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::dial::{Dialer, ServerAddress, keepalive};
use super::failure::Failure;
use super::pipeline::{Command, Pipeline, Reply, Socket};
use crate::config::{Credentials, Location};
use crate::system::clock::Clock;

/// A connection on which the login has succeeded.
pub(super) struct Greeted {
    pub(super) pipeline: Pipeline,
    /// Just before the commands were written.
    pub(super) sent: Moment,
    /// The replies to the questions, in their order.
    pub(super) replies: Vec<Reply>,
}

/// Connects to one address, logs in, selects a database if there is one, and asks these questions.
pub(super) async fn greet(
    dialer: &Dialer,
    address: ServerAddress,
    database: Option<u8>,
    questions: &[&[&str]],
) -> Result<Greeted, Trouble> {
    dialer.refresh_tls().await;
    let steps = async {
        let socket = timeout(dialer.socket_timeout(), connect(dialer, &address)).await;
        let pipeline = Pipeline::start(socket.map_err(|_| Failure::TimedOut)??);
        let end = Instant::now() + dialer.timeout;
        let credentials = match &dialer.login {
            Some(login) => Some(login.fetch().await.map_err(Failure::Credentials)?),
            None => dialer.address.login.clone(),
        };
        let sent = Clock::Machine.now();
        let queue = |words: &[&str]| pipeline.queue(&[Command::new(words)], end);
        let login = queue(&credentials.as_ref().map_or_else(|| vec!["PING"], auth));
        let selection = database.map(|number| queue(&["SELECT", &number.to_string()]));
        let pending = Vec::from_iter(questions.iter().map(|words| queue(words)));
        pipeline.flush();
        login.await?;
        if let Some(selection) = selection {
            selection.await?;
        }
        Ok(Greeted { replies: futures::future::join_all(pending).await, pipeline, sent })
    };
    dialer.conclude(steps.await)
}

async fn connect(dialer: &Dialer, address: &ServerAddress) -> Result<Box<dyn Socket>, Failure> {
    let stream = match address {
        #[cfg(unix)]
        ServerAddress::Unix(path) => return Ok(Box::new(tokio::net::UnixStream::connect(path).await?)),
        ServerAddress::Tcp(peer) => TcpStream::connect(peer).await?,
    };
    stream.set_nodelay(true)?;
    fred::socket2::SockRef::from(&stream).set_tcp_keepalive(&keepalive())?;
    match (&dialer.encryption, &dialer.address.location) {
        (Some(encryption), Location::Tcp { host, .. }) => encryption.connect(stream, host).await,
        _ => Ok(Box::new(stream)),
    }
}

pub(super) fn auth(Credentials { username, password }: &Credentials) -> Vec<&str> {
    ["AUTH"].into_iter().chain(username.as_deref()).chain([password.as_str()]).collect()
}
