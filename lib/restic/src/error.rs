//! The ways in which a run of restic fails.

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResticError {
    #[error("restic is not installed; install it, as with `apt install restic`")]
    NotInstalled,
    #[error("RESTIC_PASSWORD is not the password of the repository")]
    WrongPassword,
    #[error("the repository is locked, by a running restic or by one that died less than 30 minutes ago")]
    Locked,
    #[error("{0}")]
    Invalid(String),
    /// Data is missing or corrupt, so another attempt does not help.
    #[error("{0}")]
    Damaged(String),
    #[error("restic: {0}")]
    Failed(String),
}

/// `Aborted` means that another attempt may succeed.
impl From<ResticError> for tonic::Status {
    fn from(error: ResticError) -> Self {
        match error {
            ResticError::Locked | ResticError::Failed(_) => Self::aborted(error.to_string()),
            ResticError::NotInstalled | ResticError::WrongPassword => {
                Self::failed_precondition(error.to_string())
            }
            ResticError::Damaged(reason) => Self::data_loss(reason),
            ResticError::Invalid(reason) => Self::invalid_argument(reason),
        }
    }
}
