//! Sends and receives the few packets that swarmd makes itself: echo requests, ARP and the frames of the path check.

pub mod echo;
pub mod neighbor_request;
pub mod path_socket;
