//! Decides who may call what. May import only the table `control_rpcs`, so that the rules can be read and tested alone.

mod authorize;
#[cfg(test)]
mod authorize_tests;
mod caller;
mod claims;
mod method;
mod streams;

pub use authorize::{
    Authorized, CallerRole, Denied, authorize, authorize_by_certificate, is_former_node, permits_details,
    permits_question, permits_role,
};
pub use caller::{ApiListener, CallOrigin, Caller, CallingNode, FORWARDED};
pub use claims::Claim;
pub use method::Method;
pub use streams::{permits_host_access, permits_stream};
