//! Every option of hyper and h2, decided for a proxy: strict about what clients send, and tolerant of what tasks send.
//!
//! The proxy frames each message anew, so a task's untidy response cannot confuse a client. The options that are not set here:
//!
//! - `writev` follows the socket, and `read_buf_exact_size` would give idle connections large buffers.
//! - `preserve_header_order` exists only in hyper's C interface. Fields of one name keep their order anyway.
//! - `timer` serves only hyper's deadlines, which `client/watchdog.rs` replaces. TCP keepalive replaces HTTP/2 pings, which gRPC servers punish.
//! - `enable_connect_protocol`: without it, browsers open WebSockets over HTTP/1.1, which is what tasks speak.
//! - `header_table_size` stays at the protocol's 4 KiB, and `initial_stream_id` at 1.
//! - The client's `max_concurrent_streams` and `max_pending_accept_reset_streams` concern only pushed streams.

use crate::limits::{
    FIRST_WINDOWS, MAX_BUFFER_BYTES, MAX_FIELDS, MAX_HEAD_BYTES, MAX_STREAMS, STREAM_BUFFER_BYTES,
};
use hyper::{client, server};
use std::time::Duration;
use swarm_http::MAX_FRAME_BYTES;

/// After the proxy has reset a stream, frames for it are still on their way, and must not count as errors. While its list is full, h2
/// forgets the oldest reset.
const RESET_MEMORY: Duration = Duration::from_secs(2);
const REMEMBERED_RESETS: usize = 8 * MAX_STREAMS as usize;
/// A browser can cancel all its streams several times while its uplink stalls. The limit is per round of `http2/input.rs`.
const MAX_UNSEEN_CANCELS: usize = 8 * MAX_STREAMS as usize;
/// A client's malformed streams, per connection.
const MAX_STREAM_ERRORS: usize = 1024;
/// `http2/input.rs` bounds the small frames that wait, without closing the connection.
const NO_FRAME_BUDGET: usize = usize::MAX;
/// Until a task has announced its limit. RFC 9113 recommends at least this.
const ASSUMED_TASK_STREAMS: usize = 100;

pub fn http1_with_client() -> server::conn::http1::Builder {
    let mut builder = server::conn::http1::Builder::new();
    builder
        // A proxy in front could read such requests differently.
        .allow_multiple_spaces_in_request_line_delimiters(false)
        .ignore_invalid_headers(false)
        // Applications compare names by case, although they should not.
        .preserve_header_case(true)
        .title_case_headers(true)
        // Simple clients close their side after the request. `client/socket.rs` notices those that have left.
        .half_close(true)
        .keep_alive(true)
        .pipeline_flush(false)
        .auto_date_header(true)
        .header_read_timeout(None)
        .max_headers(MAX_FIELDS)
        .max_header_size(MAX_HEAD_BYTES as usize)
        .max_buf_size(MAX_BUFFER_BYTES);
    builder
}

pub fn http1_with_task() -> client::conn::http1::Builder {
    let mut builder = client::conn::http1::Builder::new();
    builder
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        // It would pass the greeting of any other protocol off as a page.
        .http09_responses(false)
        .preserve_header_case(true)
        .title_case_headers(true)
        .max_headers(MAX_FIELDS)
        .max_header_size(MAX_HEAD_BYTES as usize)
        .max_buf_size(MAX_BUFFER_BYTES);
    builder
}

pub fn http2_with_client() -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    builder
        .initial_window_size(FIRST_WINDOWS.stream)
        .initial_connection_window_size(FIRST_WINDOWS.connection)
        .max_concurrent_streams(MAX_STREAMS)
        .max_frame_size(MAX_FRAME_BYTES)
        .max_header_list_size(MAX_HEAD_BYTES)
        .max_send_buffer_size(STREAM_BUFFER_BYTES)
        .data_frame_budget(NO_FRAME_BUDGET)
        .max_pending_accept_reset_streams(MAX_UNSEEN_CANCELS)
        .max_concurrent_reset_streams(REMEMBERED_RESETS)
        .reset_stream_duration(RESET_MEMORY)
        .max_local_error_reset_streams(Some(MAX_STREAM_ERRORS));
    builder
}

/// Many clients share this connection, so none of them must be able to stall or close it.
pub fn http2_with_task() -> h2::client::Builder {
    let mut builder = h2::client::Builder::new();
    builder
        .initial_window_size(FIRST_WINDOWS.stream)
        .initial_connection_window_size(FIRST_WINDOWS.stream * MAX_STREAMS)
        .initial_max_send_streams(ASSUMED_TASK_STREAMS)
        .enable_push(false)
        .max_frame_size(MAX_FRAME_BYTES)
        .max_header_list_size(MAX_HEAD_BYTES)
        .max_send_buffer_size(STREAM_BUFFER_BYTES)
        .data_frame_budget(NO_FRAME_BUDGET)
        .max_concurrent_reset_streams(REMEMBERED_RESETS)
        .reset_stream_duration(RESET_MEMORY)
        .max_local_error_reset_streams(None);
    builder
}
