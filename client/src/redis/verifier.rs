//! Decides which servers to trust. Beyond rustls's chains to a root, it takes a certificate that is itself among the
//! user's roots, or any certificate if the user has asked for that.
//!
//! rustls refuses what a plain `openssl req -x509` makes: that certificate calls itself a root, and has no
//! subjectAltName. With LibreSSL, as on macOS, it has version 1, which rustls cannot read at all.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, IpAddr, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_cert::Certificate;
use x509_cert::der::{Decode as _, Encode as _};
use x509_cert::ext::pkix::SubjectAltName;

use super::failure::{NO_NAMES, WRONG_KEY};

/// Checks a server's certificate, and that the server has its key.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trust: Trust,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

/// Which certificates are accepted.
#[derive(Debug)]
pub(super) enum Trust {
    /// Those that a root has signed, and those that equal one of `own` byte for byte.
    Roots {
        store: RootCertStore,
        own: Vec<CertificateDer<'static>>,
    },
    Any,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Trust::Roots { store, own } = &self.trust else { return Ok(ServerCertVerified::assertion()) };
        let by_chain = ParsedCertificate::try_from(certificate).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                store,
                intermediates,
                now,
                self.algorithms.all,
            )?;
            verify_server_name(&parsed, host).map_err(|error| match parse(certificate) {
                // No server name would help.
                Ok(parsed) if !has_alternative_names(&parsed) => Error::General(NO_NAMES.to_owned()),
                _ => error,
            })
        });
        match by_chain {
            Err(_) if own.contains(certificate) => check_own(certificate, host, now)?,
            outcome => outcome?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(certificate).is_ok() {
            return verify_tls12_signature(message, certificate, signed, &self.algorithms).map_err(wrong_key);
        }
        // For this version of TLS, rustls has no function that takes a bare key.
        let parsed = parse(certificate)?;
        let key = parsed.tbs_certificate().subject_public_key_info();
        let key_kind = key.algorithm.to_der().map_err(|_| CertificateError::BadEncoding)?;
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let algorithm = of_scheme
            .flat_map(|(_, algorithms)| *algorithms)
            .find(|algorithm| key_kind.ends_with(algorithm.public_key_alg_id().as_ref()));
        let bits = key.subject_public_key.raw_bytes();
        match algorithm.map(|algorithm| algorithm.verify_signature(bits, message, signed.signature())) {
            Some(Ok(())) => Ok(HandshakeSignatureValid::assertion()),
            _ => Err(wrong_key(CertificateError::BadSignature.into())),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms).map_err(wrong_key)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Checks the dates and the name of a certificate that the user trusts as it is.
fn check_own(certificate: &CertificateDer<'_>, host: &ServerName<'_>, now: UnixTime) -> Result<(), Error> {
    let parsed = parse(certificate)?;
    let fields = parsed.tbs_certificate();
    if now.as_secs() < fields.validity().not_before.to_unix_duration().as_secs() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now.as_secs() > fields.validity().not_after.to_unix_duration().as_secs() {
        return Err(CertificateError::Expired.into());
    }
    if has_alternative_names(&parsed) {
        return verify_server_name(&ParsedCertificate::try_from(certificate)?, host);
    }
    match fields.subject().common_name() {
        Ok(Some(name)) if names_host(&name.value(), host) => Ok(()),
        _ => Err(CertificateError::NotValidForName.into()),
    }
}

/// Whether a common name is that of the host. A leading `*` stands for one label.
fn names_host(name: &str, host: &ServerName<'_>) -> bool {
    match host {
        ServerName::DnsName(host) => match (name.strip_prefix("*."), host.as_ref().split_once('.')) {
            (Some(domain), Some((_, of_host))) => domain.eq_ignore_ascii_case(of_host),
            _ => name.eq_ignore_ascii_case(host.as_ref()),
        },
        ServerName::IpAddress(address) => IpAddr::try_from(name).is_ok_and(|named| named == *address),
        _ => false,
    }
}

fn has_alternative_names(certificate: &Certificate) -> bool {
    certificate.tbs_certificate().filter_extensions::<SubjectAltName>().next().is_some()
}

/// The key in a certificate of any version.
pub(super) fn public_key(
    certificate: &CertificateDer<'_>,
) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    if let Ok(parsed) = ParsedCertificate::try_from(certificate) {
        return Ok(parsed.subject_public_key_info());
    }
    let key = parse(certificate)?.tbs_certificate().subject_public_key_info().to_der();
    key.map(Into::into).map_err(|_| CertificateError::BadEncoding)
}

fn parse(certificate: &CertificateDer<'_>) -> Result<Certificate, CertificateError> {
    Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)
}

/// rustls has one name for a handshake's wrong signature and a root's, whose remedies differ.
fn wrong_key(error: Error) -> Error {
    match error {
        Error::InvalidCertificate(CertificateError::BadSignature) => Error::General(WRONG_KEY.to_owned()),
        error => error,
    }
}
