//! How a node calls servers that the operator names: within a time, without redirects, and never for more than it needs.

use std::{sync::Arc, time::Duration};

use reqwest::{Client, Response, Url, redirect::Policy};
use rustls::{ClientConfig, RootCertStore, crypto::ring};

/// Most bytes of an answer.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// Whether a node can call `url`.
///
/// # Errors
/// Why not, for people.
pub fn check_url(url: &str) -> Result<(), String> {
    let parsed = Url::parse(url).map_err(|error| error.to_string())?;
    if !matches!(parsed.scheme(), "http" | "https") || !parsed.has_host() {
        return Err("an address is needed that begins with https:// or http://".into());
    }
    Ok(())
}

/// A client whose calls take `within` at most. It trusts the authorities of this machine, and where there are none, those
/// that browsers trust.
pub(crate) fn client(within: Duration) -> Client {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    }
    #[expect(deprecated, reason = "ring stays: see docs/dependencies.md")]
    let tls = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring has them")
        .with_root_certificates(roots)
        .with_no_client_auth();
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .timeout(within)
        .user_agent(concat!("halley/", env!("CARGO_PKG_VERSION")))
        .build()
        .expect("nothing of it depends on the machine")
}

/// The text of an answer with the status 200.
///
/// # Errors
/// What came instead, for people; never a part of it, nor of the address.
pub(crate) async fn text(mut answer: Response) -> Result<String, String> {
    let status = answer.status();
    if status.as_u16() != 200 {
        return Err(format!("it answered {status}"));
    }
    let mut bytes = Vec::new();
    while let Some(chunk) = answer.chunk().await.map_err(|error| in_words(&error))? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > ANSWER_BYTES_MAX {
            return Err(format!("it answered more than {ANSWER_BYTES_MAX} bytes"));
        }
    }
    String::from_utf8(bytes).map_err(|_| "it answered no text".into())
}

/// What went wrong with a call, without its address, in which a secret may stand.
pub(crate) fn in_words(error: &reqwest::Error) -> String {
    let what = if error.is_timeout() {
        "it did not answer in time"
    } else if error.is_connect() {
        "it cannot be reached"
    } else {
        "its answer cannot be read"
    };
    what.to_owned()
}
