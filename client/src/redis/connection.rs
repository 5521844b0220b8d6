//! The connection that carries an endpoint's commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_proto::trouble::Trouble;
use tokio::net::TcpStream;
use tokio::sync::SetOnce;
use tokio::time::{Instant, timeout};

use super::activity::Activity;
use super::dial::{Dialer, ServerAddress, keepalive};
use super::failure::Failure;
use super::pipeline::{Command, Pipeline, Reply, Socket};
use super::reply::trouble;
use crate::config::{Credentials, Location};

/// An open connection, and the address that it leads to.
pub(super) struct CommandConnection {
    /// Opens further connections to the same server.
    pub(super) dialer: Dialer,
    pub(super) address: ServerAddress,
    pub(super) pipeline: Pipeline,
    /// The number of this connection, once it is in use.
    pub(super) epoch: u64,
    /// Why the server does not serve as the primary. Setting this replaces the connection soon: a new one may lead to
    /// the server's successor.
    pub(super) outage: SetOnce<Trouble>,
    pub(super) activity: Activity,
    is_named: AtomicBool,
}

impl CommandConnection {
    /// Connects to the first of the dialer's addresses that lets it log in.
    pub(super) async fn open(dialer: Dialer) -> Result<Self, Trouble> {
        let (address, pipeline) = dialer.race(|address| set_up(&dialer, address)).await?;
        Ok(Self {
            dialer,
            address,
            pipeline,
            epoch: 0,
            outage: SetOnce::new(),
            activity: Activity::new(0),
            is_named: AtomicBool::new(true),
        })
    }

    /// Sends a command that no lease waits for. It may take as long as a step of connecting.
    pub(super) async fn call(&self, words: &[&str]) -> Reply {
        self.pipeline.call(&[Command::new(words)], Instant::now() + self.dialer.timeout).await
    }

    /// Authenticates again, if the credentials come from a source. If the server refuses, the old user stays.
    pub(super) async fn reauthenticate(&self) -> Result<(), Arc<str>> {
        let Some(login) = &self.dialer.login else { return Ok(()) };
        let reply = self.call(&auth(&login.fetch().await?)).await;
        reply.map(drop).map_err(|error| trouble(&error).to_string().into())
    }

    pub(super) const fn location(&self) -> &Location {
        &self.dialer.address.location
    }

    /// `false` while Sentinels that should name this server as the primary do not answer, or disagree.
    pub(super) fn is_named(&self) -> bool {
        self.is_named.load(Ordering::Relaxed)
    }

    pub(super) fn set_named(&self, is_named: bool) {
        self.is_named.store(is_named, Ordering::Relaxed);
    }
}

/// Connects to one address, logs in, and selects the database.
async fn set_up(dialer: &Dialer, address: ServerAddress) -> Result<Pipeline, Trouble> {
    dialer.refresh_tls().await;
    let steps = async {
        let socket = timeout(dialer.socket_timeout(), connect(dialer, &address)).await;
        let pipeline = Pipeline::start(socket.map_err(|_| Failure::TimedOut)??);
        let end = Instant::now() + dialer.timeout;
        let credentials = match &dialer.login {
            Some(login) => Some(login.fetch().await.map_err(Failure::Credentials)?),
            None => dialer.address.login.clone(),
        };
        let greeting = credentials.as_ref().map_or_else(|| vec!["PING"], auth);
        pipeline.call(&[Command::new(&greeting)], end).await?;
        pipeline.call(&[Command::new(&["SELECT", &dialer.address.database.to_string()])], end).await?;
        Ok(pipeline)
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

fn auth(Credentials { username, password }: &Credentials) -> Vec<&str> {
    ["AUTH"].into_iter().chain(username.as_deref()).chain([password.as_str()]).collect()
}
