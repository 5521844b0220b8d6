//! Reserves a loopback port, so that no other program gets it while its server is down.

use std::{io, net::Ipv4Addr};

use crate::StartError;

/// A loopback port that no other program gets while this exists. Connections to it are refused until its server
/// listens.
///
/// Without the reservation, the system could assign a killed server's port to an outgoing connection. A
/// client that keeps reconnecting could even connect to itself. The port would then be in use when the server
/// restarts.
///
/// On Linux, the reservation is a socket that is bound but never listens. The kernel does not assign the port
/// to other programs, and refuses connections while the server is down. The server can still bind the port,
/// because both sides set SO_REUSEADDR. Other systems do not allow this. There, the port is only checked, and
/// the start tries another one if it has been taken.
#[derive(Debug)]
pub struct ReservedPort {
    number: u16,
    #[cfg(target_os = "linux")]
    _held: std::os::fd::OwnedFd,
}

impl ReservedPort {
    /// Reserves any free port.
    pub fn free() -> io::Result<Self> {
        Self::bind(0)
    }

    /// Reserves `port`, or any free port.
    pub(crate) fn reserve(port: Option<u16>) -> Result<Self, StartError> {
        let port = port.unwrap_or(0);
        Self::bind(port).map_err(|source| match source.kind() {
            io::ErrorKind::AddrInUse => StartError::PortInUse(port),
            _ => StartError::new(format!("cannot reserve port {port} on 127.0.0.1 (0 means any): {source}")),
        })
    }

    /// The port.
    #[must_use]
    pub fn number(&self) -> u16 {
        self.number
    }

    #[cfg(target_os = "linux")]
    fn bind(port: u16) -> io::Result<Self> {
        use rustix::net::{
            AddressFamily, SocketAddrV4, SocketFlags, SocketType, bind, getsockname, socket_with, sockopt,
        };

        // Set close-on-exec, so that servers do not inherit reservations.
        let held = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        sockopt::set_socket_reuseaddr(&held, true)?;
        bind(&held, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
        let number = SocketAddrV4::try_from(getsockname(&held)?)?.port();
        Ok(Self { number, _held: held })
    }

    #[cfg(not(target_os = "linux"))]
    fn bind(port: u16) -> io::Result<Self> {
        let probe = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        Ok(Self { number: probe.local_addr()?.port() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn a_reserved_port_refuses_connections_and_lets_its_server_listen() {
        let port = ReservedPort::free().unwrap();
        let address = (Ipv4Addr::LOCALHOST, port.number());
        assert_eq!(TcpStream::connect(address).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        // The standard library's listener sets SO_REUSEADDR, as the servers do.
        TcpListener::bind(address).unwrap();
    }
}
