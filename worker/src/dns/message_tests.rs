//! Tests of the DNS answers, without sockets.

use super::*;
use proptest::prelude::*;
use std::net::IpAddr;

fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(0x1234, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message
}

fn ask(message: &Message, answer: Answer) -> Message {
    match answer_query(&message.to_vec().unwrap(), Transport::Udp, |_, _| (answer, true)) {
        QueryAction::Reply(bytes) => Message::from_vec(&bytes).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn addresses(count: u32) -> Answer {
    Answer::Addresses((0..count).map(|n| IpAddr::from((0x0a00_0000 + n).to_be_bytes())).collect())
}

#[test]
fn an_answer_keeps_the_case_of_the_question() {
    let answer = ask(&query("WeB.My_Net.", RecordType::A), addresses(2));
    assert_eq!(answer.metadata.id, 0x1234);
    assert_eq!(answer.metadata.response_code, ResponseCode::NoError);
    assert!(
        answer.metadata.authoritative
            && answer.metadata.recursion_available
            && answer.metadata.recursion_desired
    );
    assert_eq!(answer.queries[0].name.to_ascii(), "WeB.My_Net.");
    assert_eq!(answer.answers.len(), 2);
    assert!(answer.answers.iter().all(|r| r.ttl == TTL_S && r.name.to_ascii() == "WeB.My_Net."));
}

#[test]
fn names_are_looked_up_in_lower_case() {
    let mut seen = None;
    let bytes = query("WeB.My_Net.", RecordType::MX).to_vec().unwrap();
    answer_query(&bytes, Transport::Udp, |name, kind| {
        seen = Some((name.to_owned(), kind));
        (Answer::Empty, true)
    });
    assert_eq!(seen, Some(("web.my_net".into(), Kind::Other)));
}

#[test]
fn a_dot_inside_a_label_is_not_a_separator() {
    let mut message = query("x.", RecordType::A);
    message.queries[0].name = Name::from_labels([b"web.net".as_slice()]).unwrap();
    let bytes = message.to_vec().unwrap();
    let action = answer_query(&bytes, Transport::Udp, |name, _| {
        assert_eq!(name, "");
        (Answer::Unknown, false)
    });
    assert!(matches!(action, QueryAction::Reply(_)));
}

#[test]
fn unknown_names_are_forwarded_or_get_nxdomain() {
    let bytes = query("example.", RecordType::A).to_vec().unwrap();
    assert_eq!(answer_query(&bytes, Transport::Udp, |_, _| (Answer::Unknown, true)), QueryAction::Forward);
    let QueryAction::Reply(inside) = answer_query(&bytes, Transport::Udp, |_, _| (Answer::Unknown, false))
    else {
        panic!()
    };
    assert_eq!(Message::from_vec(&inside).unwrap().metadata.response_code, ResponseCode::NXDomain);
}

#[test]
fn a_known_name_without_that_type_gets_an_empty_answer() {
    let answer = ask(&query("web.", RecordType::AAAA), Answer::Empty);
    assert_eq!((answer.metadata.response_code, answer.answers.len()), (ResponseCode::NoError, 0));
}

#[test]
fn reverse_lookups_return_names() {
    let answer =
        ask(&query("5.1.0.10.in-addr.arpa.", RecordType::PTR), Answer::Names(vec!["web.net".into()]));
    assert_eq!(answer.answers[0].data, RData::PTR(PTR(Name::from_ascii("web.net.").unwrap())));
}

#[test]
fn long_answers_are_cut_to_the_size_a_client_accepts() {
    let plain = query("all.", RecordType::A);
    let cut = ask(&plain, addresses(100));
    assert!(cut.metadata.truncation);
    assert!(!cut.answers.is_empty() && cut.to_vec().unwrap().len() <= 512);
    let mut wide = plain.clone();
    let mut edns = Edns::new();
    edns.set_max_payload(4096);
    wide.set_edns(edns);
    let whole = ask(&wide, addresses(100));
    assert!(!whole.metadata.truncation && whole.edns.is_some());
    assert_eq!(whole.answers.len(), 100);
    let cut = ask(&wide, addresses(1000));
    assert!(cut.metadata.truncation && cut.edns.is_some() && cut.to_vec().unwrap().len() <= 4096);
    let bytes = plain.to_vec().unwrap();
    let QueryAction::Reply(tcp) = answer_query(&bytes, Transport::Tcp, |_, _| (addresses(1000), true)) else {
        panic!()
    };
    assert_eq!(Message::from_vec(&tcp).unwrap().answers.len(), 1000);
    let QueryAction::Reply(most) = answer_query(&bytes, Transport::Tcp, |_, _| (addresses(10_000), true))
    else {
        panic!()
    };
    assert!(most.len() <= 65_535 && Message::from_vec(&most).unwrap().metadata.truncation);
}

#[test]
fn unusual_messages_are_refused_or_dropped() {
    let mut answer = query("web.", RecordType::A);
    answer.metadata.message_type = MessageType::Response;
    let never = |_: &str, _: Kind| -> (Answer, bool) { panic!("asked") };
    assert_eq!(answer_query(&answer.to_vec().unwrap(), Transport::Udp, never), QueryAction::Drop);
    let code = |message: &Message| match answer_query(&message.to_vec().unwrap(), Transport::Udp, never) {
        QueryAction::Reply(bytes) => Message::from_vec(&bytes).unwrap().metadata.response_code,
        other => panic!("{other:?}"),
    };
    let mut notify = query("web.", RecordType::A);
    notify.metadata.op_code = OpCode::Notify;
    assert_eq!(code(&notify), ResponseCode::NotImp);
    let mut two = query("web.", RecordType::A);
    two.add_query(Query::query(Name::from_ascii("b.").unwrap(), RecordType::A));
    assert_eq!(code(&two), ResponseCode::FormErr);
    assert_eq!(answer_query(b"short", Transport::Udp, never), QueryAction::Drop);
    assert!(matches!(
        answer_query(&[0, 1, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0], Transport::Udp, never),
        QueryAction::Reply(_)
    ));
}

proptest! {
    #[test]
    fn any_bytes_get_a_valid_answer_or_none(bytes in prop::collection::vec(any::<u8>(), 0..200), known in any::<bool>()) {
        let answer = if known { addresses(3) } else { Answer::Unknown };
        if let QueryAction::Reply(reply) = answer_query(&bytes, Transport::Udp, |_, _| (answer, false)) {
            prop_assert!(Message::from_vec(&reply).is_ok());
            prop_assert!(reply.len() <= usize::from(MAX_UDP));
        }
        let _ = failure(&bytes);
    }
}
