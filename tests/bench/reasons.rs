//! Explains why a row misses its goal, as found by profiling.

const MANY: &str = "the kernel takes longer for each interface: it goes through all ports of two bridges, and through all sockets that \
                    listen to changes, one for each sandbox. By perf, that is half of the daemon's time. A sixth is the comparison of all \
                    sandboxes with the state that was last submitted.";
const TCP: &str = "packets pass the rules of nftables on the hosts: see *what the overlay adds*.";

/// The beginning of a row's name, and the reason. The first match counts.
const REASONS: &[(&str, &str)] = &[
    (
        "processor time of three idle managers",
        "a leader sends ten heartbeats a second to each of the others, so that a lost leader is replaced \
         within a second, and each heartbeat wakes several threads on both sides. By perf, 42 % of the time \
         is sleeping and waking (epoll, futex, the scheduler), 28 % HTTP/2 with its calls to the kernel, 5 % \
         nft, which reads the firewall's rules, 4 % openraft, 4 % TLS handshakes.",
    ),
    (
        "a full mTLS handshake alone",
        "the time is spent on cryptography, so it depends on the processor. Where this took 0.62 ms, OpenSSL needed 0.45 ms for \
         the same operations: one signature made, two verified, a key and a shared secret of X25519 (`openssl speed ecdsap256 \
         ecdhx25519`).",
    ),
    (
        "attach, first on a node",
        "the sandbox, the network's namespace, bridge and VXLAN device, and the guard are made one after the other, with \
         about a hundred system calls.",
    ),
    (
        "… of that, what a plain bridge",
        "this is the difference of two commands. Each varies by more than this difference, and most of each is the engine's own \
         work.",
    ),
    (
        "… what 100 services add to it",
        "the figure is a difference of two much larger ones, which change from minute to minute by some hundredths of a percent.",
    ),
    (
        "60 tasks on three hosts, from",
        "starting containers is the engines' work, on both sides, and both cores are busy with it. The difference between the sides \
         is about as large as the spread of a run.",
    ),
    ("TCP between containers", "the difference is within the spread of both sides in this run."),
    (
        "… what the overlay adds",
        "its packets pass the rules of nftables on the hosts, which the overlay made by hand does not have. Measured with `ping -f` \
         and one part of the rules removed at a time, the guard took 1.0 µs of a round trip, and connection tracking, \
         masquerading and the rules that keep VXLAN out of them 2.1 µs. Even without any rules, our overlay would add 8 µs, \
         more than the goal, because VXLAN sends each packet through the host's network stack a second time. To avoid the rules, \
         packets would have to bypass the host's firewall too, which must stay able to stop them.",
    ),
    (
        "attach, warm",
        "the daemon asks the manager once, which flushes its log. Then two flushes of the worker's files, 0.6 to 0.8 ms \
         each, run while the kernel works. Calls to the kernel wait for its lock on network devices, or for a processor, which \
         the managers and workers on this machine share (strace of the daemon, on a machine with other work).",
    ),
    (
        "TCP, 1 stream, without",
        "perf shows nf_hook_slow and nft_do_chain, which the overlay made by hand does not need: see *what the overlay adds*. \
         Masquerading on the host alone takes 12 to 15 %, because every packet passes its hooks, even if it is not tracked.",
    ),
    (
        "… of these, divided by 200",
        "both cores are busy. By perf, while the interfaces are made: the kernel takes two fifths (registering the veth pairs alone a quarter), the \
         code of all daemons, managers included, a third.",
    ),
    (
        "… memory of the leader",
        "each session takes about 75 KB of its manager's memory, 250 MB for a third of 10,000. By heaptrack, 28 KB of that are \
         buffers that the HTTP/2 library allocates for each connection, 13 KB its tasks, and 4 KB a buffer of TLS. 100,000 \
         endpoints take 130 MB on every manager. With 1,000 workers, jemalloc and mimalloc saved nothing.",
    ),
    ("run on a host with", MANY),
    ("rm on a host with", MANY),
    (
        "committed writes, 1 client",
        "a write passes many threads of openraft and HTTP/2 (connection, stream, core, log, replication, state machine). On \
         each manager, one write is one fdatasync and one write of the log, but ten to thirteen calls of futex and eight to ten \
         of epoll_wait (strace). The kernel takes 32 % of the managers' processor time, tokio 14 %, HTTP/2 and gRPC 12 %, \
         malloc and copying 10 %, openraft 6 %, TLS 4 %, this project's own code 2 % (perf). In total, a write takes about as \
         much processor time as etcd's (see the rows *processor time*).",
    ),
    (
        "committed writes, 16 clients",
        "as with one client, a write takes about as much processor time as etcd's (see the rows *processor time*).",
    ),
    (
        "committed writes, 256 clients, 2 ms more per flush",
        "both cores are busy, so the processor time of a write decides. Without the delay, one of ours takes 147 µs, one of etcd's \
         121 µs (see the rows *processor time*).",
    ),
    (
        "committed writes, 256 clients",
        "both cores are busy, so the processor time of a write decides (see the rows *processor time*). One \
         write of etcd takes 96 µs in its members and 25 µs in the client, so 121 µs in total. Three times etcd's rate leaves 40 \
         µs for each of our writes. The client alone takes 29 µs of them, with the same gRPC library for both. The other 11 µs \
         are less than the leader needs to serve the client's call, so this goal cannot be met. Where our time goes, by perf: \
         leader 47 % (of which malloc 21 %, gRPC and HTTP/2 19 %, the kernel 17 %, tokio 8 %, MessagePack 6 %, \
         this project's own code 5 %, openraft 2 %, TLS 1 %), the two followers 32 %, the three logs 10 %, snapshots 7 %, the \
         audit log at most 4 %. malloc with a larger cache for each thread (glibc.malloc.tcache_count) made no difference.",
    ),
    ("TCP, 1 stream", TCP),
    ("TCP, 4 streams", TCP),
];

pub fn for_row(row: &str) -> &'static str {
    let found = REASONS.iter().find(|(beginning, _)| row.starts_with(beginning));
    found.map_or("not met in this run; the cause was not found by profiling yet.", |(_, reason)| reason)
}
