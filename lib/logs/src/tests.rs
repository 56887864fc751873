//! Decoding, resuming and merging, and whole logs from a mock cluster.

use crate::batch::{lines, live};
use crate::timestamp::Timestamp;
use crate::{Decoder, LogCluster, LogReader, Merge, Position, engine_query};
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::{Arc, Mutex};
use swarm_engine::log::{Channel, frame};
use swarm_proto::stream::{Operation, Stream};
use swarm_proto::v1::{self, LogBatch, LogOptions, LogSource, log_message};
use tonic::{Code, Status};

fn entry(channel: Channel, ns: u64, text: &[u8], is_terminal: bool) -> Vec<u8> {
    frame(channel, &[&Timestamp::from_ns(ns).0[..], b" ", text].concat(), is_terminal).to_vec()
}

/// A log whose lines are their own times.
fn numbered(times: &[u64]) -> Vec<u8> {
    times.iter().flat_map(|ns| entry(Channel::Stdout, *ns, format!("{ns}\n").as_bytes(), false)).collect()
}

fn decoder(container: &str, position: Position) -> Decoder {
    Decoder::new(
        LogSource { container: container.into(), ..Default::default() },
        &LogOptions::default(),
        position,
    )
}

fn texts(batch: &LogBatch) -> Vec<String> {
    lines(batch).map(|line| String::from_utf8_lossy(line.text).into_owned()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn long_lines_are_whole_however_the_response_is_cut(
        lengths in vec(prop_oneof![0..3_usize, 16_350..16_390_usize, Just(50_000)], 0..4),
        cut in 500..40_000_usize,
        is_terminal: bool,
    ) {
        let mut written: Vec<String> = lengths.iter().map(|length| "x".repeat(*length) + "\n").collect();
        written.push("no newline".into());
        let mut response = Vec::new();
        for (ns, line) in (0..).zip(&written) {
            for part in line.as_bytes().chunks(16_384) {
                response.extend(entry(Channel::Stdout, ns, &[b"a=b ", part].concat(), is_terminal));
            }
        }
        let options = LogOptions { details: true, ..Default::default() };
        let mut decoder = Decoder::new(LogSource::default(), &options, Position::default());
        let mut read: Vec<String> = response.chunks(cut).flat_map(|piece| texts(&decoder.decode(piece))).collect();
        let last = decoder.finish();
        read.extend(texts(&last));
        prop_assert!(read == written);
        prop_assert_eq!(&last.sources[0].details, "a=b");
    }

    /// I20
    #[test]
    fn any_bytes_from_an_engine_or_a_node_cause_no_panic(bytes in vec(prop_oneof![9 => Just(0_u8), 1 => any::<u8>()], 0..300)) {
        let mut decoder = decoder("", Position::default());
        decoder.decode(&bytes);
        decoder.finish();
        let mut position = Position::default();
        lines(&LogBatch { lines: bytes, ..live() }).for_each(|line| position.advance(&line));
        engine_query(&LogOptions::default(), &position);
    }

    #[test]
    fn resumed_log_has_every_line_once(steps in vec((any::<bool>(), 0..3_u64), 0..20), cut in 0..900_usize) {
        let (mut clocks, mut log) = ([1, 1], vec![(1, numbered(&[1]))]);
        for (number, (is_stderr, step)) in steps.into_iter().enumerate() {
            let (channel, clock) = if is_stderr { (Channel::Stderr, &mut clocks[1]) } else { (Channel::Stdout, &mut clocks[0]) };
            *clock += step;
            log.push((*clock, entry(channel, *clock, format!("line {number}\n").as_bytes(), false)));
        }
        let since = |ns: u64| -> Vec<u8> { log.iter().filter(|line| line.0 >= ns).flat_map(|line| line.1.clone()).collect() };
        let (whole, mut first) = (since(0), decoder("", Position::default()));
        let mut read = texts(&first.decode(&whole[..cut.min(whole.len())]));
        let position = Position::from(&v1::LogPosition::from(&first.position()));
        let rest = since(engine_query(&LogOptions::default(), &position).since_ns);
        read.extend(texts(&decoder("", position).decode(&rest)));
        prop_assert_eq!(read, texts(&decoder("", Position::default()).decode(&whole)));
    }
}

/// I18
#[test]
fn endless_line_is_passed_on_in_pieces() {
    let (mut decoder, part) =
        (decoder("", Position::default()), entry(Channel::Stdout, 1, &[b'x'; 16_384], false));
    let lengths: Vec<usize> =
        (0..130).flat_map(|_| texts(&decoder.decode(&part))).map(|text| text.len()).collect();
    assert_eq!(lengths, [1 << 20, 1 << 20]);
}

#[tokio::test]
async fn existing_lines_are_sorted_and_a_silent_input_holds_up_nothing() {
    let mut merge = Merge::default();
    for (container, batches) in [("a", [[1, 4], [5, 6]]), ("b", [[2, 3], [7, 8]])] {
        merge.spawn(|output| async move {
            for times in batches {
                output.send(decoder(container, Position::default()).decode(&numbered(&times))).await.unwrap();
            }
        });
    }
    merge.spawn(|output| async move {
        output.send(live()).await.unwrap();
        output.closed().await;
    });
    let mut read = String::new();
    while let Some(batch) = merge.next().await.filter(|batch| !batch.is_live) {
        read.extend(
            lines(&batch).map(|line| format!("{}{} ", batch.sources[line.source].container, line.time.ns())),
        );
    }
    assert_eq!(read, "a1 b2 b3 a4 a5 a6 b7 b8 ");
}

/// Has a task on each node. A node's name says how it behaves, and its log grows with each request.
struct MockCluster {
    nodes: &'static [&'static str],
    written: Mutex<Vec<u64>>,
}

impl MockCluster {
    fn write_line(&self) -> Vec<u64> {
        let mut written = self.written.lock().unwrap();
        *written = (1..=written.len() as u64 + 1).collect();
        written.clone()
    }
}

#[tonic::async_trait]
impl LogCluster for MockCluster {
    async fn tasks(&self) -> Result<Vec<v1::Task>, Status> {
        let status = Some(v1::TaskStatus { container: "c".into(), ..Default::default() });
        let task =
            |node: &&str| v1::Task { node: (*node).into(), status: status.clone(), ..Default::default() };
        Ok(self.nodes.iter().map(task).collect())
    }

    async fn nodes(&self) -> Result<Vec<v1::Node>, Status> {
        Ok(Vec::new())
    }

    async fn open_stream(&self, open: v1::StreamOpen) -> Result<Stream, Status> {
        let request = match (open.node.as_str(), open.operation) {
            ("flaky" | "full", Some(Operation::ServiceLogs(request))) => request,
            ("old" | "restarted", _) => return Err(Status::unimplemented("")),
            ("forbidden", _) => return Err(Status::permission_denied("")),
            _ => return Err(Status::unavailable("no session")),
        };
        let position = request.resume.get("c").map(Position::from).unwrap_or_default();
        let mut batch = decoder("c", position).decode(&numbered(&self.write_line()));
        batch.sources[0].hostname = "forged".into();
        let (client, node) = Stream::pair();
        node.tx.message(&v1::LogMessage { kind: Some(log_message::Kind::Batch(batch)) }).await?;
        let code = if open.node == "full" { Code::ResourceExhausted } else { Code::Unavailable };
        node.tx.end(Err(Status::new(code, "lost"))).await;
        Ok(client)
    }

    async fn ask_node(&self, request: v1::AskNodeRequest) -> Result<v1::AskNodeResponse, Status> {
        let Some(v1::question::Kind::ReadLog(read)) = request.question.unwrap().kind else { panic!() };
        if read.container.ends_with(".previous") != (request.reference == "restarted") {
            return Err(Status::not_found(""));
        }
        let since = read.query.split_once("since=0.").map_or(0, |(_, ns)| ns.parse().unwrap());
        let mut times = self.write_line();
        times.retain(|ns| *ns >= since && !read.query.contains("tail=0"));
        let piece = v1::LogPiece { data: numbered(&times), is_running: true, is_cut: false };
        Ok(v1::AskNodeResponse { answer: Some(v1::Answer::new(0, Ok(v1::answer::Kind::LogPiece(piece)))) })
    }
}

/// The first three lines, with their nodes.
async fn read(
    nodes: &'static [&'static str],
    follow: bool,
    tail: Option<u32>,
) -> Result<Vec<String>, Status> {
    let options = Some(LogOptions { follow, tail, ..Default::default() });
    let cluster = Arc::new(MockCluster { nodes, written: Mutex::default() });
    let mut reader = LogReader::open(cluster, v1::ServiceLogs { options, ..Default::default() }).await?;
    let mut read = Vec::new();
    while read.len() < 3
        && let Some(batch) = crate::cluster::with_deadline(reader.next()).await?
    {
        let named = lines(&batch).zip(texts(&batch));
        read.extend(
            named.map(|(line, text)| format!("{} {}", batch.sources[line.source].hostname, text.trim())),
        );
    }
    Ok(read)
}

#[tokio::test]
async fn broken_stream_is_reported_and_resumed_under_the_nodes_real_name() {
    assert_eq!(read(&["flaky"], true, None).await.unwrap(), ["flaky 1", "flaky lost", "flaky 2"]);
}

#[tokio::test(start_paused = true)]
async fn log_that_makes_progress_is_resumed_after_every_limit() {
    let cluster = Arc::new(MockCluster { nodes: &["full"], written: Mutex::default() });
    let request = v1::ServiceLogs { options: Some(LogOptions::default()), ..Default::default() };
    let (mut reader, mut count) = (LogReader::open(cluster, request).await.unwrap(), 0);
    while count < 100 {
        count += texts(&reader.next().await.unwrap().expect("the log was cut short")).len();
    }
}

#[tokio::test]
async fn unreachable_node_is_reported_after_the_lines_of_the_others() {
    assert_eq!(read(&["down", "old"], false, None).await.unwrap(), ["old 1", "down no session"]);
}

#[tokio::test]
async fn node_without_streams_is_followed_from_its_last_line() {
    assert_eq!(read(&["old"], true, Some(0)).await.unwrap(), ["old 2", "old 3", "old 4"]);
}

#[tokio::test]
async fn missing_permission_ends_the_log() {
    for follow in [false, true] {
        assert_eq!(read(&["forbidden"], follow, None).await.unwrap_err().code(), Code::PermissionDenied);
    }
}

#[tokio::test]
async fn previous_container_is_polled_although_the_status_shows_no_failure() {
    assert_eq!(read(&["restarted"], false, None).await.unwrap(), ["restarted 1"]);
}
