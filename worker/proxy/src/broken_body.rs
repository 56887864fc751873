//! How a body can end before it is complete.

use h2::Reason;
use std::error::Error;
use std::io::{self, ErrorKind};

#[derive(Debug, Clone, Copy, thiserror::Error)]
pub enum BrokenBody {
    #[error("the body is malformed")]
    Malformed,
    #[error("the body stopped arriving")]
    Stalled,
    #[error("the connection closed")]
    Closed,
    #[error("the sender reset the stream")]
    Reset(Reason),
}

impl BrokenBody {
    /// For resetting the stream that passes the body on. gRPC derives its status from it.
    pub fn reason(self) -> Reason {
        match self {
            // Those two would claim that the message is complete, or was not processed.
            Self::Reset(reason) if ![Reason::NO_ERROR, Reason::REFUSED_STREAM].contains(&reason) => reason,
            _ => Reason::INTERNAL_ERROR,
        }
    }
}

impl From<hyper::Error> for BrokenBody {
    fn from(error: hyper::Error) -> Self {
        match error.source().and_then(|source| source.downcast_ref()).map(io::Error::kind) {
            Some(ErrorKind::InvalidInput | ErrorKind::InvalidData) => Self::Malformed,
            _ => Self::Closed,
        }
    }
}

impl From<h2::Error> for BrokenBody {
    fn from(error: h2::Error) -> Self {
        match error.reason() {
            Some(_) if error.is_library() => Self::Malformed,
            Some(reason) if error.is_reset() && error.is_remote() => Self::Reset(reason),
            _ => Self::Closed,
        }
    }
}
