//! Sends a command and reads the reply.

use std::{
    fmt,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream},
    time::Duration,
};

use redis_protocol::resp2::{decode::decode, types::OwnedFrame};

use crate::CommandError;

const CHUNK_BYTES: usize = 64 * 1024;

/// A server's reply. Text is decoded as UTF-8; invalid bytes are replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A simple or a bulk string.
    Text(String),
    /// An integer.
    Integer(i64),
    /// Null.
    Nil,
    /// An array.
    Array(Vec<Self>),
    /// An error inside an array; an error on its own is [`CommandError::Refused`].
    Error(String),
}

impl Reply {
    /// The text, if this is a string.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// The number, if this is an integer.
    #[must_use]
    pub fn integer(&self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(*number) } else { None }
    }

    /// Whether this is null.
    #[must_use]
    pub fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }
}

impl From<OwnedFrame> for Reply {
    fn from(frame: OwnedFrame) -> Self {
        match frame {
            OwnedFrame::SimpleString(bytes) | OwnedFrame::BulkString(bytes) => {
                Self::Text(String::from_utf8_lossy(&bytes).into_owned())
            }
            OwnedFrame::Integer(number) => Self::Integer(number),
            OwnedFrame::Null => Self::Nil,
            OwnedFrame::Array(items) => Self::Array(items.into_iter().map(Self::from).collect()),
            OwnedFrame::Error(message) => Self::Error(message),
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Integer(number) => write!(f, "{number}"),
            Self::Nil => f.write_str("(nil)"),
            Self::Error(message) => write!(f, "(error) {message}"),
            Self::Array(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if index == 0 { "" } else { ", " })?;
                }
                f.write_str("]")
            }
        }
    }
}

/// A server's port and password.
#[derive(Clone, Copy)]
pub(crate) struct Login<'a> {
    pub(crate) port: u16,
    pub(crate) password: Option<&'a str>,
}

pub(crate) struct Connection {
    stream: TcpStream,
    endpoint: SocketAddr,
    timeout: Duration,
}

/// A process that another thread is starting has a copy of the socket until its `exec`. If this one were merely closed,
/// the server would still count the client and its buffers during the next command.
impl Drop for Connection {
    fn drop(&mut self) {
        drop(self.stream.shutdown(Shutdown::Both));
    }
}

impl Connection {
    /// Connects. `timeout` applies to the connection, and to each later read or write.
    pub(crate) fn open(login: Login<'_>, timeout: Duration) -> Result<Self, CommandError> {
        let endpoint = SocketAddr::from((Ipv4Addr::LOCALHOST, login.port));
        let connect = || {
            let stream = TcpStream::connect_timeout(&endpoint, timeout)?;
            stream.set_read_timeout(Some(timeout))?;
            stream.set_write_timeout(Some(timeout))?;
            stream.set_nodelay(true)?;
            Ok(stream)
        };
        let stream = connect().map_err(|source| error(endpoint, timeout, "connect", source))?;
        let mut connection = Self { stream, endpoint, timeout };
        if let Some(password) = login.password {
            connection.command(&["AUTH", password])?;
        }
        Ok(connection)
    }

    pub(crate) fn command(&mut self, args: &[&str]) -> Result<Reply, CommandError> {
        self.send(args)?;
        match self.read().map_err(|source| error(self.endpoint, self.timeout, args[0], source))?.into() {
            Reply::Error(message) => {
                Err(CommandError::Refused { endpoint: self.endpoint, command: args[0].to_owned(), message })
            }
            reply => Ok(reply),
        }
    }

    /// Sends a command without reading its reply.
    pub(crate) fn send(&mut self, args: &[&str]) -> Result<(), CommandError> {
        let mut text = format!("*{}\r\n", args.len());
        for arg in args {
            text.push_str(&format!("${}\r\n{arg}\r\n", arg.len()));
        }
        self.stream
            .write_all(text.as_bytes())
            .map_err(|source| error(self.endpoint, self.timeout, args[0], source))
    }

    fn read(&mut self) -> io::Result<OwnedFrame> {
        let (mut bytes, mut chunk) = (Vec::new(), vec![0; CHUNK_BYTES]);
        loop {
            if let Some((frame, _)) = decode(&bytes).map_err(io::Error::other)? {
                return Ok(frame);
            }
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(read) => bytes.extend_from_slice(&chunk[..read]),
                // The system does not resume a read with a timeout, as after the end of another thread's child.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

fn error(endpoint: SocketAddr, timeout: Duration, command: &str, source: io::Error) -> CommandError {
    let command = command.to_owned();
    // Depending on the system, a socket's timeout has one of these kinds.
    if matches!(source.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) {
        return CommandError::Timeout { endpoint, command, timeout };
    }
    CommandError::Broken { endpoint, command, source }
}
