//! Registers with a CA, and signs in with a stored account.

use crate::error::{CaError, CaErrorKind, one_line};
use crate::https::{Https, proxies_for};
use instant_acme::{Account, AccountBuilder, NewAccount};
use swarm_model::{AcmeAccount, KeyText};

const MAX_CREDENTIALS_BYTES: usize = 4 * 1024;

pub struct Ca {
    directory: String,
    https: Https,
}

/// Sends requests in the name of an account.
pub struct CaSession {
    pub(crate) directory: String,
    pub(crate) account: Account,
    /// The contact that the CA had at the sign-in.
    email: String,
}

impl Ca {
    /// Sends nothing. `root` is PEM, and may be empty. `HTTPS_PROXY` and `NO_PROXY` apply.
    pub async fn new(directory: &str, root: &str) -> Result<Self, CaError> {
        let url = directory.parse().map_err(|e| CaError::rejected(format!("invalid ACME directory: {e}")))?;
        let (root, proxies) = (root.to_owned(), proxies_for(&url));
        let https = tokio::task::spawn_blocking(move || Https::new(url, &root, proxies)).await;
        let https = https.map_err(CaError::unavailable)?;
        let https = https.map_err(|e| CaError::rejected(format!("invalid ACME root: {e}")))?;
        Ok(Self { directory: directory.to_owned(), https })
    }

    /// Creates an account, and agrees to the CA's terms. `email` may be empty.
    pub async fn register(&self, email: &str) -> Result<AcmeAccount, CaError> {
        let directory = self.https.fetch_directory().await?;
        let terms = directory.pointer("/meta/termsOfService").and_then(|url| url.as_str());
        let contact = contact(email);
        let contact = contact.as_deref();
        let request = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (_, credentials) = self.builder().create(&request, self.directory.clone(), None).await?;
        let credentials = serde_json::to_string(&credentials).map_err(CaError::rejected)?;
        if credentials.len() > MAX_CREDENTIALS_BYTES {
            return Err(CaError::rejected("the CA's account URL is too long"));
        }
        Ok(AcmeAccount {
            directory: self.directory.clone(),
            email: email.to_owned(),
            credentials: KeyText(credentials),
            terms: one_line(terms.unwrap_or_default()),
        })
    }

    /// Fetches only the directory, so a later request shows whether the CA knows the account.
    pub async fn sign_in(&self, account: &AcmeAccount) -> Result<CaSession, CaError> {
        let credentials = serde_json::from_str(&account.credentials.0).map_err(|_| {
            CaError::new(CaErrorKind::UnknownAccount, "the stored ACME account is unreadable")
        })?;
        let email = account.email.clone();
        let account = self.builder().from_credentials(credentials).await?;
        Ok(CaSession { directory: self.directory.clone(), account, email })
    }

    fn builder(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.https.clone()))
    }
}

impl CaSession {
    /// An empty `email` removes the contact.
    pub async fn set_email(&self, email: &str) -> Result<(), CaError> {
        let contact = contact(email);
        let contact = contact.as_deref();
        match self.account.update_contacts(contact.as_slice()).await.map_err(CaError::from) {
            // Every valid account may update itself.
            Err(e) if e.kind == CaErrorKind::Unauthorized => {
                Err(CaError { kind: CaErrorKind::UnknownAccount, ..e })
            }
            result => result,
        }
    }

    /// The CA rejects all later requests of the account.
    pub async fn deactivate(self) -> Result<(), CaError> {
        Ok(self.account.deactivate().await?)
    }

    /// A deactivated account has no error type of its own (RFC 8555, 7.3.6), so an update that changes nothing tests it.
    pub(crate) async fn check_account_after<T>(&self, result: Result<T, CaError>) -> Result<T, CaError> {
        if result.as_ref().is_err_and(|e| e.kind == CaErrorKind::Unauthorized)
            && let Err(e) = self.set_email(&self.email).await
            && e.kind == CaErrorKind::UnknownAccount
        {
            return Err(e);
        }
        result
    }
}

fn contact(email: &str) -> Option<String> {
    (!email.is_empty()).then(|| format!("mailto:{email}"))
}
