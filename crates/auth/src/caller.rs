//! Who asks for something.

use std::{collections::BTreeMap, sync::Arc};

use crate::token::Token;

/// Who asks: whatever it has shown.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    pub(crate) token: Option<Arc<Token>>,
    /// What the hook is told of its request.
    pub(crate) headers: Option<Arc<BTreeMap<String, String>>>,
}

impl Caller {
    /// In whose name it asks, if it has proven that.
    #[must_use]
    pub fn subject(&self) -> Option<&str> {
        self.token.as_ref()?.subject.as_deref()
    }

    /// Whether it has shown a token.
    #[must_use]
    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Whether it is known to have shown the same as `other`, as a clone has.
    #[must_use]
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.token.as_ref().map(Arc::as_ptr) == other.token.as_ref().map(Arc::as_ptr)
            && self.headers == other.headers
    }

    /// The same request, had it shown none.
    #[must_use]
    pub fn without_token(self) -> Self {
        Self {
            token: None,
            ..self
        }
    }

    pub(crate) fn token(&self) -> Option<&Token> {
        self.token.as_deref()
    }
}
