//! Who may do what.
//!
//! [`Access`] is all that other rooms know of it: it turns a token into a [`Caller`], says whether a caller may do something
//! ([`Verb`]), and for how long it may go on reading ([`Lease`]). Tokens are JWTs, checked by the node's own keys; what no
//! right in them settles is asked of the operator's server, if there is one.

mod access;
mod batch;
mod caller;
mod client;
mod crypto;
mod grants;
mod hook;
mod in_time;
mod kept;
mod keys;
mod lease;
mod mint;
mod recall;
mod revocation_relay;
mod served;
mod token;
mod upkeep;
mod who;

pub use access::{Access, AuthConfig, REVOCATIONS_OUTDATED, TOKEN_INVALID};
pub use caller::Caller;
pub use client::check_url;
pub use grants::{Grants, Template, Templates, Verb};
pub use hook::HookConfig;
pub use keys::{KeyError, KeySet, Keyring, SECRET_BYTES_MIN, Slot};
pub use lease::{Ended, Lease};
pub use mint::{Minted, SigningKey};
pub use token::{Broken, LEEWAY, Rules, TOKEN_BYTES_MAX, Token, look};
pub use upkeep::Upkeep;
pub use who::{Who, bearer};
