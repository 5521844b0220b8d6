//! Why a connection was not opened, or a call has no value.

use std::io;
use std::sync::Arc;

use leasehold_proto::advice::{Remedy, Setting};
use leasehold_proto::remedy;
use leasehold_proto::trouble::{Kind, Trouble};

/// A failure on either kind of connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The server replied with this error.
    Server(Arc<str>),
    /// The connection has ended.
    Closed,
    /// No reply arrived in time.
    TimedOut,
    /// The call was not sent, because too many wait for their replies.
    Backlog,
    /// The stream cannot be read any further, for this reason.
    Unreadable(Arc<str>),
    /// The user's callback gave no credentials, for this reason.
    Credentials(Arc<str>),
    /// An error of the operating system or another layer below, with its message.
    Io(io::ErrorKind, Arc<str>),
    /// The server answers a TLS handshake with something else.
    NotTls,
    /// One side refuses the other's certificate.
    Certificate(CertificateFault),
}

/// What is wrong with a certificate. Each has its own remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CertificateFault {
    Untrusted,
    SelfSigned,
    Version1,
    NoSubjectAltName,
    WrongHandshakeKey,
    OtherHost,
    Expired,
    NotValidYet,
    Unfit,
    /// The server asks for the client's.
    OwnMissing,
    OwnUntrusted,
    OwnRefused,
}

impl Failure {
    /// A server's error. Redis and Valkey append the location in the function library, each in its own way.
    pub(super) fn of_server(text: &str) -> Self {
        let parts = [" script: lh_", " script: on @"].iter().find_map(|location| text.split_once(location));
        Self::Server(parts.map_or(text, |(text, _)| text).into())
    }

    /// Whether a login has failed for its credentials.
    pub(super) fn is_login(&self) -> bool {
        match self {
            Self::Server(text) => text.starts_with("WRONGPASS") || text.starts_with("NOAUTH"),
            other => matches!(other, Self::Credentials(_)),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        #[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
        if let Some(failure) = error.get_ref().and_then(|inner| of_tls(inner.downcast_ref()?)) {
            return failure;
        }
        let message = error.to_string();
        Self::Io(error.kind(), message.split(" (os error ").next().unwrap_or_default().into())
    }
}

#[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
fn of_tls(error: &rustls::Error) -> Option<Failure> {
    use rustls::{AlertDescription, CertificateError as Cause, Error, InvalidMessage};

    use self::CertificateFault as Fault;

    Some(Failure::Certificate(match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => return Some(Failure::NotTls),
        Error::InvalidCertificate(cause) => match cause {
            // The signature is by a different key than the trusted root of that name: one of the two was recreated.
            Cause::UnknownIssuer | Cause::BadSignature => Fault::Untrusted,
            Cause::NotValidForName | Cause::NotValidForNameContext { .. } => Fault::OtherHost,
            Cause::Expired | Cause::ExpiredContext { .. } => Fault::Expired,
            Cause::NotValidYet | Cause::NotValidYetContext { .. } => Fault::NotValidYet,
            Cause::Other(other) => match other.0.downcast_ref() {
                Some(webpki::Error::CaUsedAsEndEntity) => Fault::SelfSigned,
                Some(webpki::Error::UnsupportedCertVersion) => Fault::Version1,
                _ => Fault::Unfit,
            },
            _ => Fault::Unfit,
        },
        Error::General(name) if name == NO_NAMES => Fault::NoSubjectAltName,
        Error::General(name) if name == WRONG_KEY => Fault::WrongHandshakeKey,
        Error::AlertReceived(AlertDescription::CertificateRequired) => Fault::OwnMissing,
        Error::AlertReceived(AlertDescription::UnknownCA) => Fault::OwnUntrusted,
        Error::AlertReceived(_) => Fault::OwnRefused,
        _ => return None,
    }))
}

/// The names under which this crate's verifier passes its own errors through rustls.
pub(super) const NO_NAMES: &str = "NoSubjectAltName";
pub(super) const WRONG_KEY: &str = "WrongHandshakeKey";

impl CertificateFault {
    /// The problem and its remedy.
    pub(super) fn trouble(self) -> Trouble {
        let trust_it = || remedy!["name the server's own certificate with ", Setting::TlsRoots];
        let or_insecure = |remedy: Remedy| {
            remedy
                + ". If its provider gives you none, "
                + Setting::TlsInsecure
                + " encrypts without verifying"
        };
        let trust_its_name = || {
            let name = remedy![", and its common name (CN) with ", Setting::TlsServerName];
            or_insecure(trust_it() + name + "; or issue one with a subjectAltName")
        };
        let (problem, advice) = match self {
            Self::Untrusted => (
                "its certificate is signed by no root that is trusted here",
                or_insecure(remedy!["name its root with ", Setting::TlsRoots]),
            ),
            Self::SelfSigned => (
                "its certificate is self-signed, and not trusted here: it equals none of the roots",
                or_insecure(trust_it()),
            ),
            Self::Version1 => {
                ("its certificate has X.509 version 1, which no root can vouch for", trust_its_name())
            }
            Self::NoSubjectAltName => {
                ("its certificate has no subjectAltName, so no root can vouch for its host", trust_its_name())
            }
            Self::WrongHandshakeKey => (
                "the handshake is not signed with the key of its certificate",
                "see what answers at its address, and look at the server's log".into(),
            ),
            Self::OtherHost => (
                "its certificate is for another host",
                remedy![
                    "name the certificate's host with ",
                    Setting::TlsServerName,
                    ", or issue one for this host"
                ],
            ),
            Self::Expired => {
                ("its certificate has expired", "renew it, or correct this machine's clock".into())
            }
            Self::NotValidYet => (
                "its certificate is not valid yet",
                "correct this machine's clock, or issue another one".into(),
            ),
            Self::Unfit => ("its certificate is not fit for a server", or_insecure(trust_it())),
            Self::OwnMissing => {
                ("it asks for a client's certificate", remedy!["name one with ", Setting::TlsIdentity])
            }
            Self::OwnUntrusted => (
                "it does not trust the root of this client's certificate",
                "add that to its tls-ca-cert-file".into(),
            ),
            Self::OwnRefused => {
                ("it refused the connection, perhaps for this client's certificate", "look at its log".into())
            }
        };
        Trouble::new(format!("TLS: {problem}"), advice).of_kind(Kind::Certificate)
    }
}
