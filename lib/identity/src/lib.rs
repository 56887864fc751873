//! Everything that proves who a peer is: the root CA, join tokens, certificates, TLS, and the code that dials
//! and accepts connections between nodes.
//!
//! A node's identity is its certificate: CN is the node ID, OU the role, O the cluster ID. The certificate
//! does not contain the node's address. A user's certificate has another OU and cannot be used by a server.
//!
//! TLS is version 1.3 only and sessions are never resumed. A resumed session would skip the check of the
//! certificate, although the certificate may have been renewed or its CA replaced since.
//!
//! The manager's permission table decides what a peer may do; this crate does not.
//!
//! Entry points:
//!
//! - `token.rs`: join tokens
//! - `issue/`, `renewal.rs`: issuing and renewing certificates
//! - `listen/`: the listener and its connection limits

mod base36;
mod credentials;
mod dial;
mod disk;
mod given_file;
mod issue;
mod key;
mod listen;
pub mod lock;
mod names;
mod node;
mod peer;
mod pem;
mod proof;
pub mod random;
mod renewal;
mod tls;
mod token;
mod user;
mod validity;

pub use credentials::{Credentials, CredentialsError};
pub use dial::{
    Address, AddressError, CONNECT_DEADLINE, DialError, DialErrorKind, Dialler, admission, probe,
};
pub use disk::{NodeKeySealing, StoreError};
pub use given_file::{FileError, GivenFile, read_bounded, read_text, typed_path};
pub use issue::{CaError, RootCa, Subject, UserSubject, hash_with_request_key};
pub use key::{KeyError, NodeKey, new_key_and_csr};
pub use listen::{
    BULK_WINDOW, Cap, Conn, ConnectedPeer, ConnectionDeadline, Connections, Limits, ListenError, Listener,
    MAX_BROKEN_STREAMS, MAX_HEADER_BYTES, MAX_RESETS, MAX_STREAMS, OpenCounts, PendingConnection,
    PendingConnections, ReceiveRate, STREAM_WINDOW, ServeError, Served, TRANSFER_WINDOW,
    UNAUTHENTICATED_BYTES, UNAUTHENTICATED_STREAMS, bind_port, bind_port_when_possible, client_endpoint,
    counted_address, local_server, pause_after, serve,
};
pub use lock::{UnlockKey, UnlockKeyError};
pub use names::{MANAGER_NAME, node_name};
pub use node::{IdentityError, NodeIdentity, root_until_ms};
pub use peer::{CertificateHolder, Peer, PeerError, UserPeer};
pub use pem::{PemError, certificate_alone};
pub use proof::{ProofError, verify_renewal_proof};
pub use renewal::renew_at;
pub use token::{CaDigest, JoinToken, PartFault, TokenError, digests_equal, secret_digest, secrets_equal};
pub use user::{UserIdentity, UserIdentityError};
pub use validity::Validity;
