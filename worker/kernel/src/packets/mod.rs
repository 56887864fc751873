//! Sends and receives the few packets that swarmd makes itself: echo requests, ARP, TCP probes and the frames of the path check. Also watches a
//! port for HTTP responses.

pub mod echo;
pub mod http_watch;
pub mod neighbor_request;
pub mod path_socket;
pub mod tcp;
