//! Sends and receives the few packets that swarmd makes itself: echo requests, ARP, TCP probes and the frames of the path check. Also watches a
//! port for HTTP and TLS.

pub mod echo;
pub mod neighbor_request;
pub mod path_socket;
pub mod port_watch;
pub mod tcp;
