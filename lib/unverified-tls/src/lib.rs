//! Connects with TLS and accepts any certificate, to see whether a site responds. Nothing secret may travel this way.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use std::io;
use std::sync::Arc;
use swarm_model::SiteName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Without a `host`, the handshake names none.
pub async fn connect(stream: TcpStream, host: Option<&SiteName>) -> io::Result<TlsStream<TcpStream>> {
    let config = ClientConfig::builder_with_provider(swarm_tls_provider::provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate))
        .with_no_client_auth();
    let name = match host {
        Some(host) => ServerName::try_from(host.to_string()).map_err(io::Error::other)?,
        None => stream.peer_addr()?.ip().into(),
    };
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}

/// True if [`connect`] has failed because the server sent a TLS alert, as it does for a host that it has no certificate for.
pub fn is_refusal(error: &io::Error) -> bool {
    matches!(error.get_ref().and_then(|cause| cause.downcast_ref()), Some(Error::AlertReceived(_)))
}

/// True if the server's certificate lists the host, whoever has issued it.
pub fn claims(stream: &TlsStream<TcpStream>, host: &SiteName) -> bool {
    let own = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let certificate = own.and_then(|own| ParsedCertificate::try_from(own).ok());
    let name = ServerName::try_from(host.as_str()).ok();
    certificate.zip(name).is_some_and(|(certificate, name)| verify_server_name(&certificate, &name).is_ok())
}

/// Checks no signature either. That would prove nothing, and rustls cannot read the key of an X.509 version 1 certificate.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        swarm_tls_provider::provider().signature_verification_algorithms.supported_schemes()
    }
}
