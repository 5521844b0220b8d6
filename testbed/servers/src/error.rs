//! Errors. Messages name the program, port or file, and the remedy.

use std::{io, net::SocketAddr, path::Path, time::Duration};

/// Why a server could not be found, signalled or changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ServerError(pub(crate) String);

impl From<CommandError> for ServerError {
    fn from(error: CommandError) -> Self {
        Self(error.to_string())
    }
}

impl From<ServerError> for io::Error {
    fn from(error: ServerError) -> Self {
        Self::other(error)
    }
}

/// Why a server did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Another program uses the port.
    #[error(
        "port {0} on 127.0.0.1 is in use: end the program that holds it, or choose another port, or none"
    )]
    PortInUse(u16),
    /// Any other reason.
    #[error(transparent)]
    Other(#[from] ServerError),
}

impl StartError {
    pub(crate) fn new(message: String) -> Self {
        Self::Other(ServerError(message))
    }

    /// A file or directory for the server could not be created.
    pub(crate) fn files(path: &Path, source: &io::Error) -> Self {
        Self::new(format!(
            "cannot write {}: {source}; the directory for temporary files is taken from $TMPDIR",
            path.display()
        ))
    }
}

/// Why a command got no reply, or an error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommandError {
    /// There is no connection, or it broke.
    #[error("{command} failed on {endpoint}: {source}")]
    Broken {
        /// The server's address.
        endpoint: SocketAddr,
        /// The command's name, without its arguments.
        command: String,
        /// The system's error, or what is wrong with the reply.
        source: io::Error,
    },
    /// The server did not reply in time: it is paused or busy.
    #[error("{endpoint} did not answer {command} within {timeout:?}; is it paused?")]
    Timeout {
        /// The server's address.
        endpoint: SocketAddr,
        /// The command's name, without its arguments.
        command: String,
        /// How long the server had to reply.
        timeout: Duration,
    },
    /// The server replied with an error.
    #[error("{endpoint} refused {command}: {message}")]
    Refused {
        /// The server's address.
        endpoint: SocketAddr,
        /// The command's name, without its arguments.
        command: String,
        /// The server's message, which begins with an error code.
        message: String,
    },
}
