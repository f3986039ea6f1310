//! TLS as it is configured: PEM bytes in, rustls' own configuration out, or which of them is bad.
//!
//! Invariant: whatever is wrong with the bytes themselves is told before a listener or a client is made, never at
//! the first connection; a connection keeps what it was opened with; a key is never printed.

use std::{fmt, io, sync::Arc};

use halley_env::pem_lines;
use rustls::{
    AlertDescription, ClientConfig, RootCertStore, ServerConfig,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::{NoServerSessionStorage, WebPkiClientVerifier},
};
use thiserror::Error;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

/// HTTP/2, the only protocol between programs.
pub(crate) const ALPN_H2: &[u8] = b"h2";
/// What browsers choose from (RFC 7301), the better first.
const BROWSERS: [&[u8]; 2] = [ALPN_H2, b"http/1.1"];

/// How a listener identifies itself, and whom it lets in.
#[derive(Clone)]
pub struct TlsServer {
    /// The certificate and what leads to its authority, PEM, its own first.
    pub certificate: Vec<u8>,
    /// Its private key, PEM.
    pub key: Vec<u8>,
    /// Who has signed the certificates of clients, PEM. With it a client without such a certificate is refused; the
    /// peer listener demands it.
    pub client_authority: Option<Vec<u8>>,
}

/// Whom a client believes, and how it identifies itself.
#[derive(Clone)]
pub struct TlsClient {
    /// Who has signed the certificates of listeners, PEM.
    pub authority: Vec<u8>,
    /// The client's own certificate, PEM; goes with `key`.
    pub certificate: Option<Vec<u8>>,
    /// Its private key, PEM; goes with `certificate`.
    pub key: Option<Vec<u8>>,
    /// The name that certificates of listeners must carry; without it the host of the address, a name or an IP.
    pub server_name: Option<String>,
}

/// Which part of a TLS configuration is bad.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TlsError {
    /// The certificate.
    #[error("the TLS certificate: {0}")]
    Certificate(String),
    /// The private key, or it is not the certificate's.
    #[error("the TLS key: {0}")]
    Key(String),
    /// The authority that listeners' certificates are checked against.
    #[error("the TLS authority: {0}")]
    Authority(String),
    /// The authority that clients' certificates are checked against.
    #[error("the TLS authority of clients: {0}")]
    ClientAuthority(String),
    /// The name that listeners' certificates must carry.
    #[error("the TLS server name: {0}")]
    ServerName(String),
}

impl fmt::Debug for TlsServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsServer")
            .field("client_authority", &self.client_authority.is_some())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for TlsClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsClient")
            .field("certificate", &self.certificate.is_some())
            .field("server_name", &self.server_name)
            .finish_non_exhaustive()
    }
}

/// The listening side of TLS, ready to be used. Clones are renewed together.
#[derive(Clone)]
pub struct ServerSide(watch::Sender<Server>);

struct Server {
    config: Arc<ServerConfig>,
    /// Also HTTP/1.1.
    for_browsers: bool,
    /// Clients without a certificate are refused.
    is_mutual: bool,
}

/// The calling side of TLS, ready to be used. Clones are renewed together.
#[derive(Clone)]
pub struct ClientSide(watch::Sender<Trust>);

impl ServerSide {
    /// From PEM.
    ///
    /// # Errors
    /// [`TlsError`] names what cannot be used.
    pub fn new(pem: &TlsServer) -> Result<Self, TlsError> {
        let server = pem.server(false);
        server.map(|server| Self(watch::Sender::new(server)))
    }

    /// The same for browsers, which may also choose HTTP/1.1.
    ///
    /// # Errors
    /// Those of [`ServerSide::new`].
    pub fn for_browsers(pem: &TlsServer) -> Result<Self, TlsError> {
        let server = pem.server(true);
        server.map(|server| Self(watch::Sender::new(server)))
    }

    /// Connections that come from now on are met with this.
    ///
    /// # Errors
    /// Those of [`ServerSide::new`]; what was there then stays.
    pub fn renew(&self, pem: &TlsServer) -> Result<(), TlsError> {
        let for_browsers = self.0.borrow().for_browsers;
        self.0.send_replace(pem.server(for_browsers)?);
        Ok(())
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(Arc::clone(&self.0.borrow().config))
    }

    /// Whether clients must have a certificate, as nodes must.
    #[must_use]
    pub fn is_mutual(&self) -> bool {
        self.0.borrow().is_mutual
    }
}

impl ClientSide {
    /// From PEM.
    ///
    /// # Errors
    /// [`TlsError`] names what cannot be used.
    pub fn new(pem: &TlsClient) -> Result<Self, TlsError> {
        pem.trust().map(|trust| Self(watch::Sender::new(trust)))
    }

    /// Connections that are opened from now on are opened with this.
    ///
    /// # Errors
    /// Those of [`ClientSide::new`]; what was there then stays.
    pub fn renew(&self, pem: &TlsClient) -> Result<(), TlsError> {
        self.0.send_replace(pem.trust()?);
        Ok(())
    }

    /// What the next connection is opened with.
    #[must_use]
    pub fn trust(&self) -> Trust {
        self.0.borrow().clone()
    }
}

impl fmt::Debug for ServerSide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerSide").finish_non_exhaustive()
    }
}

impl PartialEq for ServerSide {
    fn eq(&self, other: &Self) -> bool {
        self.0.same_channel(&other.0)
    }
}

impl Eq for ServerSide {}

impl fmt::Debug for ClientSide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientSide").finish_non_exhaustive()
    }
}

impl TlsServer {
    /// Whether other nodes, which trust the same authority, let one in that shows this certificate now.
    ///
    /// # Errors
    /// [`TlsError::Certificate`] says why not: it has expired, for instance.
    pub fn check_among_nodes(&self) -> Result<(), TlsError> {
        let authority = self.client_authority.as_deref().unwrap_or_default();
        let roots = roots(authority).map_err(TlsError::ClientAuthority)?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
            .build()
            .map_err(|error| TlsError::ClientAuthority(error.to_string()))?;
        let certificates = certificates(&self.certificate).map_err(TlsError::Certificate)?;
        let (own, between) = certificates.split_first().expect("there is one");
        let checked = verifier.verify_client_cert(own, between, UnixTime::now());
        let refused = |error| TlsError::Certificate(format!("other nodes refuse it: {error}"));
        checked.map(drop).map_err(refused)
    }

    fn server(&self, for_browsers: bool) -> Result<Server, TlsError> {
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring knows the default versions");
        let builder = match &self.client_authority {
            None => builder.with_no_client_auth(),
            Some(pem) => {
                let roots = roots(pem).map_err(TlsError::ClientAuthority)?;
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
                    .build()
                    .map_err(|error| TlsError::ClientAuthority(error.to_string()))?;
                builder.with_client_cert_verifier(verifier)
            }
        };
        let (certificate, key) = identity(&self.certificate, &self.key)?;
        let mut config = builder
            .with_single_cert(certificate, key)
            .map_err(of_identity)?;
        let protocols = &BROWSERS[..if for_browsers { 2 } else { 1 }];
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        if self.client_authority.is_some() {
            // A resumed session is not checked again: it would outlive the client's certificate.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(Server {
            config: Arc::new(config),
            for_browsers,
            is_mutual: self.client_authority.is_some(),
        })
    }
}

/// Whom a client believes, as one connection needs it.
#[derive(Clone, Debug)]
pub struct Trust {
    /// For rustls.
    pub config: Arc<ClientConfig>,
    server_name: Option<ServerName<'static>>,
}

impl TlsClient {
    fn trust(&self) -> Result<Trust, TlsError> {
        let roots = roots(&self.authority).map_err(TlsError::Authority)?;
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring knows the default versions")
            .with_root_certificates(roots);
        let mut config = match (&self.certificate, &self.key) {
            (None, None) => builder.with_no_client_auth(),
            (Some(certificate), Some(key)) => {
                let (certificate, key) = identity(certificate, key)?;
                builder
                    .with_client_auth_cert(certificate, key)
                    .map_err(of_identity)?
            }
            (Some(_), None) => return Err(TlsError::Key("a certificate without one".to_owned())),
            (None, Some(_)) => {
                return Err(TlsError::Certificate("a key without one".to_owned()));
            }
        };
        config.alpn_protocols.push(ALPN_H2.to_vec());
        let server_name = self.server_name.as_deref().map(name).transpose()?;
        Ok(Trust {
            config: Arc::new(config),
            server_name,
        })
    }
}

impl Trust {
    /// The name that the certificate of the listener at `host` must carry.
    ///
    /// # Errors
    /// [`TlsError::ServerName`] where no certificate can.
    pub fn name_of(&self, host: &str) -> Result<ServerName<'static>, TlsError> {
        match &self.server_name {
            Some(name) => Ok(name.clone()),
            None => name(host),
        }
    }
}

fn name(text: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(text.to_owned())
        .map_err(|error| TlsError::ServerName(format!("{text:?}: {error}")))
}

#[expect(deprecated, reason = "ring stays: see docs/dependencies.md")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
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

fn roots(pem: &[u8]) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem)? {
        roots.add(certificate).map_err(|error| error.to_string())?;
    }
    Ok(Arc::new(roots))
}

fn identity(
    certificate: &[u8],
    key: &[u8],
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let certificate = certificates(certificate).map_err(TlsError::Certificate)?;
    let key = PrivateKeyDer::from_pem_slice(pem_lines(key).as_bytes())
        .map_err(|error| TlsError::Key(format!("no readable PEM of a private key: {error}")))?;
    Ok((certificate, key))
}

/// What rustls says of a certificate and its key.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn of_identity(error: rustls::Error) -> TlsError {
    match error {
        rustls::Error::InvalidCertificate(_) => TlsError::Certificate(error.to_string()),
        rustls::Error::InconsistentKeys(_) => {
            TlsError::Key("not that of the certificate".to_owned())
        }
        _ => TlsError::Key(error.to_string()),
    }
}

/// Whether the other side has spoken TLS, and does not accept the certificate that it was shown.
pub(crate) fn refuses_certificate(error: &io::Error) -> bool {
    use AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRevoked, CertificateUnknown, DecryptError,
        UnknownCA, UnsupportedCertificate,
    };
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    let Some(rustls::Error::AlertReceived(alert)) = inner else {
        return false;
    };
    matches!(
        alert,
        BadCertificate
            | CertificateExpired
            | CertificateRevoked
            | CertificateUnknown
            // It is signed by another authority of the same name.
            | DecryptError
            | UnknownCA
            | UnsupportedCertificate
    )
}

/// What rustls means when the other side speaks no TLS.
#[must_use]
pub fn in_words(error: io::Error) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    match inner {
        Some(rustls::Error::InvalidMessage(reason)) => io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the other side does not speak TLS: {reason:?}"),
        ),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::generate_simple_self_signed;
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[test]
    fn certificates_count_however_files_were_joined_and_saved() {
        let made = || generate_simple_self_signed(["halley.test".to_owned()]).expect("a name");
        let (own, other) = (made(), made());
        let joined = [own.cert.pem().trim_end(), &other.cert.pem()].concat();
        let marked = format!("\u{feff}{joined}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let key = format!("\u{feff}{}", own.signing_key.serialize_pem());
        for pem in [joined.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(certificates(pem).map(|both| both.len()), Ok(2));
            assert_eq!(roots(pem).map(|both| both.len()), Ok(2));
            let server = ServerSide::new(&TlsServer {
                certificate: pem.to_vec(),
                key: key.clone().into_bytes(),
                client_authority: None,
            });
            server.expect("its own certificate is the first");
        }
    }

    #[tokio::test]
    async fn who_refuses_the_certificate_of_a_listener_is_no_stranger_to_tls() {
        let made = |name: &str| generate_simple_self_signed([name.to_owned()]).expect("a name");
        let (own, other) = (made("halley.test"), made("halley.test"));
        let server = ServerSide::new(&TlsServer {
            certificate: own.cert.pem().into_bytes(),
            key: own.signing_key.serialize_pem().into_bytes(),
            client_authority: None,
        });
        let acceptor = server.expect("good TLS").acceptor();
        for (trusted, name) in [(&own, "elsewhere.test"), (&other, "halley.test")] {
            let client = ClientSide::new(&TlsClient {
                authority: trusted.cert.pem().into_bytes(),
                certificate: None,
                key: None,
                server_name: Some(name.to_owned()),
            });
            let trust = client.expect("good TLS").trust();
            let connector = tokio_rustls::TlsConnector::from(Arc::clone(&trust.config));
            let name = trust.name_of("").expect("a name");
            let (here, there) = tokio::io::duplex(1 << 16);
            let (accepted, connected) =
                tokio::join!(acceptor.accept(here), connector.connect(name, there));
            connected.expect_err("not that of its listener");
            let error = accepted.expect_err("refused");
            assert!(refuses_certificate(&error), "{error}");
        }
        let (here, mut there) = tokio::io::duplex(1 << 16);
        let speaking = there.write_all(b"GET / HTTP/1.1\r\n\r\n");
        let (accepted, _) = tokio::join!(acceptor.accept(here), speaking);
        assert!(!refuses_certificate(&accepted.expect_err("no TLS")));
    }
}
