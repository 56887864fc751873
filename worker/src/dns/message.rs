//! Parses DNS queries and encodes the answers (RFC 1035, EDNS by RFC 6891).

use hickory_proto::op::{Edns, Message, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, PTR};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use swarm_overlay::dns::{Answer, Kind, MAX_NAME, TTL_S};

/// The limit for an answer over UDP without EDNS (RFC 1035 §2.3.4).
const PLAIN_UDP: u16 = 512;
/// The limit for an answer over UDP, whatever size a client accepts. It is also the size that we advertise.
const MAX_UDP: u16 = 4096;
/// The size of an AAAA record whose name is a compression pointer. An A record is smaller.
const RECORD_BYTES: usize = 28;
const HEADER_BYTES: usize = 12;
/// QR, in the third byte of the header.
const ANSWER_FLAG: u8 = 0x80;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

/// A query as a client has sent it.
#[derive(Clone, Copy)]
pub(crate) struct ClientQuery<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) transport: Transport,
}

/// The decision about one query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum QueryAction {
    Reply(Vec<u8>),
    /// Ask another name server.
    Forward,
    /// Not a query. It is dropped, because two servers could answer each other forever.
    Drop,
}

/// Decides what to do with one message.
///
/// `ask` looks up a name (lower case, without the last dot). It also returns whether unknown names may be forwarded.
pub(crate) fn answer_query(
    bytes: &[u8],
    transport: Transport,
    ask: impl FnOnce(&str, Kind) -> (Answer, bool),
) -> QueryAction {
    let Ok(query) = Message::from_vec(bytes) else { return malformed(bytes) };
    if query.metadata.message_type != MessageType::Query {
        return QueryAction::Drop;
    }
    if query.metadata.op_code != OpCode::Query {
        return error_reply(&query, ResponseCode::NotImp, transport);
    }
    let [question] = query.queries.as_slice() else {
        return error_reply(&query, ResponseCode::FormErr, transport);
    };
    if query.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
        return error_reply(&query, ResponseCode::BADVERS, transport);
    }
    let mut text = [0u8; MAX_NAME + 1];
    let is_internet_class = matches!(question.query_class, DNSClass::IN | DNSClass::ANY);
    let name = if is_internet_class { lookup_text(&question.name, &mut text) } else { None };
    // Other classes, and names that are not plain text, are looked up as the empty name, which no endpoint has.
    // `ask` still decides whether it may be forwarded.
    let (answer, may_forward) = ask(name.unwrap_or_default(), kind(question.query_type));
    match answer {
        Answer::Unknown if may_forward => QueryAction::Forward,
        Answer::Unknown => error_reply(&query, ResponseCode::NXDomain, transport),
        Answer::Empty => records_reply(&query, Vec::new(), transport),
        Answer::Addresses(ips) => {
            let records = ips.into_iter().map(|ip| match ip {
                std::net::IpAddr::V4(ip) => record(question, RData::A(A(ip))),
                std::net::IpAddr::V6(ip) => record(question, RData::AAAA(AAAA(ip))),
            });
            records_reply(&query, records.collect(), transport)
        }
        Answer::Names(names) => {
            let names = names.iter().filter_map(|name| Name::from_ascii(format!("{name}.")).ok());
            let records = names.map(|name| record(question, RData::PTR(PTR(name))));
            records_reply(&query, records.collect(), transport)
        }
    }
}

/// The name that a query asks for, in lower case and without the last dot. Empty if it is not plain text.
pub(super) fn asked_name(bytes: &[u8]) -> String {
    let query = Message::from_vec(bytes).ok();
    let question = query.as_ref().and_then(|query| query.queries.first());
    let mut text = [0u8; MAX_NAME + 1];
    question.and_then(|question| lookup_text(&question.name, &mut text)).unwrap_or_default().to_owned()
}

fn kind(record_type: RecordType) -> Kind {
    match record_type {
        RecordType::A => Kind::A,
        RecordType::AAAA => Kind::Aaaa,
        RecordType::PTR => Kind::Ptr,
        RecordType::ANY => Kind::Any,
        _ => Kind::Other,
    }
}

/// Writes the name into `text`, in lower case and without the last dot. `None` if a label contains a dot or anything but printable ASCII:
/// its text would mean another name.
fn lookup_text<'a>(name: &Name, text: &'a mut [u8]) -> Option<&'a str> {
    let mut end = 0;
    for label in name.iter() {
        if end > 0 {
            *text.get_mut(end)? = b'.';
            end += 1;
        }
        let target = text.get_mut(end..end + label.len())?;
        for (to, from) in target.iter_mut().zip(label) {
            if !from.is_ascii_graphic() || *from == b'.' {
                return None;
            }
            *to = from.to_ascii_lowercase();
        }
        end += label.len();
    }
    std::str::from_utf8(text.get(..end)?).ok()
}

fn record(question: &Query, data: RData) -> Record {
    Record::from_rdata(question.name.clone(), TTL_S, data)
}

fn response_to(query: &Message, code: ResponseCode) -> Message {
    let mut response = Message::response(query.metadata.id, query.metadata.op_code);
    let mut metadata = Metadata::response_from_request(&query.metadata);
    metadata.recursion_available = true;
    metadata.response_code = code;
    response.metadata = metadata;
    response.queries.clone_from(&query.queries);
    response.edns = query.edns.as_ref().map(|requested| {
        let mut edns = Edns::new();
        edns.set_max_payload(MAX_UDP).set_version(0).set_dnssec_ok(requested.flags().dnssec_ok);
        edns
    });
    response
}

fn error_reply(query: &Message, code: ResponseCode, transport: Transport) -> QueryAction {
    encode(response_to(query, code), limit(query, transport))
}

fn records_reply(query: &Message, records: Vec<Record>, transport: Transport) -> QueryAction {
    let mut response = response_to(query, ResponseCode::NoError);
    response.metadata.authoritative = true;
    response.answers = records;
    encode(response, limit(query, transport))
}

fn limit(query: &Message, transport: Transport) -> usize {
    let udp = query.edns.as_ref().map_or(PLAIN_UDP, |edns| edns.max_payload().clamp(PLAIN_UDP, MAX_UDP));
    match transport {
        Transport::Udp => udp.into(),
        Transport::Tcp => u16::MAX.into(),
    }
}

/// Encodes the answer. If it is too long, records are left out and TC is set, so that the client asks again over TCP.
fn encode(mut response: Message, limit: usize) -> QueryAction {
    // An answer that is too long for any transport gives an error here, and is shortened too.
    if let Ok(bytes) = response.to_vec()
        && bytes.len() <= limit
    {
        return QueryAction::Reply(bytes);
    }
    let records = std::mem::take(&mut response.answers);
    response.metadata.truncation = true;
    let empty_len = response.to_vec().map_or(limit, |bytes| bytes.len());
    // Only address records have a known size. Records of other types are all left out.
    let are_addresses = records.iter().all(|r| matches!(r.data, RData::A(_) | RData::AAAA(_)));
    let mut record_count = if are_addresses { limit.saturating_sub(empty_len) / RECORD_BYTES } else { 0 };
    loop {
        response.answers = records.iter().take(record_count).cloned().collect();
        match response.to_vec() {
            // Not every name can be a compression pointer. Then the records are longer than estimated.
            Ok(bytes) if bytes.len() > limit && record_count > 0 => record_count /= 2,
            Ok(bytes) => return QueryAction::Reply(bytes),
            Err(_) => return QueryAction::Drop,
        }
    }
}

/// Answers a malformed message with FORMERR if it has a header and is not an answer itself.
fn malformed(bytes: &[u8]) -> QueryAction {
    match bytes {
        [id_high, id_low, flags, _, ..] if bytes.len() >= HEADER_BYTES && flags & ANSWER_FLAG == 0 => {
            let id = u16::from_be_bytes([*id_high, *id_low]);
            let error = Message::error_msg(id, OpCode::Query, ResponseCode::FormErr);
            error.to_vec().map_or(QueryAction::Drop, QueryAction::Reply)
        }
        _ => QueryAction::Drop,
    }
}

/// SERVFAIL, for a query that no other server has answered.
pub(super) fn failure(bytes: &[u8]) -> Option<Vec<u8>> {
    error_reply_to(bytes, ResponseCode::ServFail)
}

/// NXDOMAIN, for a query that may not be forwarded.
pub(super) fn no_such_name(bytes: &[u8]) -> Option<Vec<u8>> {
    error_reply_to(bytes, ResponseCode::NXDomain)
}

fn error_reply_to(bytes: &[u8], code: ResponseCode) -> Option<Vec<u8>> {
    let query = Message::from_vec(bytes).ok()?;
    match error_reply(&query, code, Transport::Udp) {
        QueryAction::Reply(bytes) => Some(bytes),
        QueryAction::Forward | QueryAction::Drop => None,
    }
}

#[cfg(test)]
#[path = "message_tests.rs"]
mod tests;
