//! TLS as a caller gives it: PEM bytes, looked at before anything is connected to.

use std::{fmt, io, sync::Arc};

use halley_env::pem_lines;
use rustls::{
    ClientConfig, RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::codegen::http::Uri;

/// HTTP/2, the only protocol spoken here.
const ALPN_H2: &[u8] = b"h2";

/// Whom a client believes, and how it identifies itself. All of it is PEM.
#[derive(Clone, Default)]
pub struct ClientTls {
    /// Who has signed the brokers' certificates.
    pub authority: Vec<u8>,
    /// The client's own certificate, where brokers ask for one; goes with `key`.
    pub certificate: Option<Vec<u8>>,
    /// Its private key; goes with `certificate`.
    pub key: Option<Vec<u8>>,
    /// The name that brokers' certificates must carry; without it the host of the endpoint, a name or an IP.
    pub server_name: Option<String>,
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls")
            .field("certificate", &self.certificate.is_some())
            .field("server_name", &self.server_name)
            .finish_non_exhaustive()
    }
}

/// TLS to one endpoint, ready to be used.
#[derive(Clone, Debug)]
pub(crate) struct Trust {
    config: Arc<ClientConfig>,
    server_name: ServerName<'static>,
}

impl ClientTls {
    /// The same for rustls, to speak `protocol` (ALPN) with other listeners of the same nodes.
    ///
    /// # Errors
    /// Which part of it is bad, and why.
    pub fn config(&self, protocol: &[u8]) -> Result<ClientConfig, String> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(&self.authority).map_err(of("authority"))? {
            let added = roots.add(certificate);
            added.map_err(|error| of("authority")(error.to_string()))?;
        }
        #[expect(deprecated, reason = "ring stays: see docs/dependencies.md")]
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| format!("TLS: {error}"))?
            .with_root_certificates(roots);
        let mut config = match (&self.certificate, &self.key) {
            (None, None) => builder.with_no_client_auth(),
            (Some(certificate), Some(key)) => {
                let certificate = certificates(certificate).map_err(of("certificate"))?;
                let key = PrivateKeyDer::from_pem_slice(pem_lines(key).as_bytes())
                    .map_err(|error| of("key")(format!("no readable PEM: {error}")))?;
                let identified = builder.with_client_auth_cert(certificate, key);
                identified.map_err(|error| match error {
                    rustls::Error::InvalidCertificate(_) => of("certificate")(error.to_string()),
                    rustls::Error::InconsistentKeys(_) => {
                        of("key")("not that of the certificate".to_owned())
                    }
                    _ => of("key")(error.to_string()),
                })?
            }
            (Some(_), None) => return Err(of("key")("a certificate without one".to_owned())),
            (None, Some(_)) => return Err(of("certificate")("a key without one".to_owned())),
        };
        config.alpn_protocols.push(protocol.to_vec());
        Ok(config)
    }

    /// The same for the endpoint at `uri`, or which part of it is bad and why.
    pub(crate) fn trust(&self, uri: &Uri) -> Result<Trust, String> {
        let config = self.config(ALPN_H2)?;
        let host = uri.host().unwrap_or_default();
        // An IPv6 address stands in brackets before a port.
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = self.server_name.as_deref().unwrap_or(host);
        let server_name = ServerName::try_from(name.to_owned())
            .map_err(|error| format!("the TLS server name {name:?}: {error}"))?;
        Ok(Trust {
            config: Arc::new(config),
            server_name,
        })
    }
}

impl Trust {
    /// Secures `stream`.
    pub(crate) async fn connect(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let connector = TlsConnector::from(Arc::clone(&self.config));
        connector.connect(self.server_name.clone(), stream).await
    }
}

/// Names the part of a TLS configuration that an error is of.
fn of(part: &str) -> impl Fn(String) -> String {
    move |error| format!("the TLS {part}: {error}")
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let read: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(pem_lines(pem).as_bytes()).collect();
    let read = read.map_err(|error| format!("no readable PEM: {error}"))?;
    if read.is_empty() {
        return Err("no CERTIFICATE in it".to_owned());
    }
    Ok(read)
}
