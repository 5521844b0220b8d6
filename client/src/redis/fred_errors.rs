//! Sorts the errors of fred's connections. fred keeps only the debug text of an error from the socket or from TLS.

use std::io;

use fred::prelude::{Error, ErrorKind};

use super::failure::{CertificateFault, Failure, NO_NAMES, WRONG_KEY};

/// fred's own errors for a call whose connection has ended.
const CLOSED: [&str; 6] = [
    "Connection closed.",
    "Failed to route command.",
    "Client is not initialized.",
    "Failed to send command to router.",
    "channel closed",
    // While fred logs in, it takes the end of the stream for an empty reply.
    "Expected string.",
];

/// The errors of the operating system that have their own advice.
const IO_KINDS: [io::ErrorKind; 6] = [
    io::ErrorKind::ConnectionRefused,
    io::ErrorKind::ConnectionReset,
    io::ErrorKind::NotFound,
    io::ErrorKind::HostUnreachable,
    io::ErrorKind::NetworkUnreachable,
    io::ErrorKind::PermissionDenied,
];

/// rustls's names for errors. The first match counts.
const TLS_NAMES: [(&str, CertificateFault); 13] = [
    ("UnknownIssuer", CertificateFault::Untrusted),
    ("CaUsedAsEndEntity", CertificateFault::SelfSigned),
    ("UnsupportedCertVersion", CertificateFault::Version1),
    (NO_NAMES, CertificateFault::NoSubjectAltName),
    (WRONG_KEY, CertificateFault::WrongHandshakeKey),
    ("InvalidCertificate(BadSignature", CertificateFault::Untrusted),
    ("NotValidForName", CertificateFault::OtherHost),
    ("InvalidCertificate(Expired", CertificateFault::Expired),
    ("InvalidCertificate(NotValidYet", CertificateFault::NotValidYet),
    ("InvalidCertificate(", CertificateFault::Unfit),
    ("CertificateRequired", CertificateFault::OwnMissing),
    ("AlertReceived(UnknownCA)", CertificateFault::OwnUntrusted),
    ("AlertReceived", CertificateFault::OwnRefused),
];

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let text = error.details();
        if let Some(&(_, fault)) = TLS_NAMES.iter().find(|(name, _)| text.contains(name)) {
            return Self::Certificate(fault);
        }
        match error.kind() {
            _ if CLOSED.contains(&text) => Self::Closed,
            _ if text.contains("InvalidContentType") => Self::NotTls,
            ErrorKind::Canceled => Self::Closed,
            ErrorKind::Timeout => Self::TimedOut,
            ErrorKind::Backpressure => Self::Backlog,
            ErrorKind::Protocol => Self::Unreadable(text.into()),
            // A server's error begins with a code in capitals.
            _ if text.bytes().take(3).all(|byte| byte.is_ascii_uppercase()) => Self::of_server(text),
            ErrorKind::Auth => Self::Credentials(text.into()),
            _ => of_socket(text),
        }
    }
}

fn of_socket(text: &str) -> Failure {
    let kind = IO_KINDS.into_iter().find(|kind| text.contains(&format!("{kind:?}")));
    let message =
        ["message: \"", "error: \""].iter().find_map(|before| text.split_once(before)?.1.split_once('"'));
    Failure::Io(kind.unwrap_or(io::ErrorKind::Other), message.map_or(text, |(message, _)| message).into())
}
