// SPDX-License-Identifier: MIT OR GPL-2.0-only
// Forwards frames between the devices of one network past its bridge.
//
// The program runs for each frame that arrives at a port or at the VXLAN device, before the bridge gets it. It only
// takes a frame if the bridge would certainly forward it to one device. Everything else goes to the bridge: broadcasts,
// ARP, neighbour discovery, unknown destinations, and every frame that the port check would drop. So without the
// program, or with empty maps, the network works the same, only slower.
//
// On `ingress` it also leaves to the bridge every frame that it cannot tell to pass the filter there
// (`core/overlay/src/ingress.rs`). From and to a port with a policy, it takes only the TCP segments that every policy
// accepts (`core/overlay/src/policy/table.rs`).
//
// Each network has a program and maps of its own, so no frame can get from one network into another.
// `src/records.rs` writes the maps and must match the structures here.

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/pkt_cls.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define ICMPV6_ECHO_REPLY 129
// The flag "more fragments" and the fragment offset.
#define IP_FRAGMENT 0x3fff

#define TCP_FLAGS_OFFSET 13
#define TCP_SYN 0x02
#define TCP_ACK 0x10

enum role {
	PLAIN,
	// Frames from other hosts were checked there.
	VXLAN,
	// It sends from and receives at any IPv4 address.
	ROUTER,
	// It has a policy.
	PROTECTED,
};

// The source addresses that a device may use.
struct source {
	__u8 mac[ETH_ALEN];
	__u8 role;
	// The network is `ingress`.
	__u8 is_filtered;
	// Unused addresses are zero.
	__be32 ipv4;
	__be32 ipv6[2][4];
};

// The device that leads to a MAC address.
struct destination {
	__u32 ifindex;
	__u32 is_vxlan;
};

struct mac {
	__u8 bytes[ETH_ALEN];
	__u8 unused[2];
};

// A target port of an endpoint on this host, or a router if protocol and port are zero.
struct admission {
	__u8 mac[ETH_ALEN];
	__u8 protocol;
	__u8 unused;
	__be16 port;
};

struct counter {
	__u64 packets;
	__u64 bytes;
};

enum way { TO_OTHER_HOST, FROM_OTHER_HOST, WITHIN_HOST, WAYS };

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 1024); // the most ports of a bridge
	__type(key, __u32); // ifindex
	__type(value, struct source);
} sources SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 1024); // set when it is loaded, for the size of the network
	__type(key, struct mac);
	__type(value, struct destination);
} destinations SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 1); // set when it is loaded for `ingress`
	__type(key, struct admission);
	__type(value, __u8); // unused
} admitted SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, WAYS);
	__type(key, __u32);
	__type(value, struct counter);
} counters SEC(".maps");

// The traffic that ports have received. The kernel does not count it at this end of a port.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 1024);
	__type(key, __u32); // ifindex
	__type(value, struct counter);
} received SEC(".maps");

static __always_inline int is_same_ipv6(const __be32 *a, const __be32 *b)
{
	return a[0] && a[0] == b[0] && a[1] == b[1] && a[2] == b[2] && a[3] == b[3];
}

// True if the port check accepts the frame. False also if that takes a closer look.
static __always_inline int may_send(const struct source *source, const struct ethhdr *eth, const void *end)
{
	const __u16 *own = (const __u16 *)source->mac, *mac = (const __u16 *)eth->h_source;

	if (own[0] != mac[0] || own[1] != mac[1] || own[2] != mac[2])
		return 0;
	if (eth->h_proto == bpf_htons(ETH_P_IP)) {
		const struct iphdr *ip = (const void *)(eth + 1);

		if ((const void *)(ip + 1) > end)
			return 0;
		return source->role == ROUTER || (ip->saddr && ip->saddr == source->ipv4);
	}
	if (eth->h_proto == bpf_htons(ETH_P_IPV6)) {
		const struct ipv6hdr *ip = (const void *)(eth + 1);
		const __u8 *icmp_type = (const void *)(ip + 1);
		const __be32 *from = ip->saddr.in6_u.u6_addr32;

		if ((const void *)(icmp_type + 1) > end)
			return 0;
		// Neighbour discovery has rules of its own, and may hide behind an extension header.
		if (ip->nexthdr != IPPROTO_TCP && ip->nexthdr != IPPROTO_UDP &&
		    (ip->nexthdr != IPPROTO_ICMPV6 || *icmp_type > ICMPV6_ECHO_REPLY))
			return 0;
		return is_same_ipv6(from, source->ipv6[0]) || is_same_ipv6(from, source->ipv6[1]);
	}
	return 0;
}

static __always_inline int is_admitted(const __u8 *mac, __u8 protocol, __be16 port)
{
	struct admission key = { .protocol = protocol, .port = port };

	__builtin_memcpy(key.mac, mac, ETH_ALEN);
	return bpf_map_lookup_elem(&admitted, &key) != NULL;
}

// True if the filter of `ingress` accepts the frame. False also if that takes a closer look.
static __always_inline int passes_filter(const struct ethhdr *eth, const void *end, const struct destination *to)
{
	const struct iphdr *ip = (const void *)(eth + 1);
	// TCP and UDP headers begin with the source port and the destination port.
	const __be16 *ports = (const void *)(ip + 1);

	if (eth->h_proto != bpf_htons(ETH_P_IP) || (const void *)(ports + 2) > end)
		return 0;
	if (ip->ihl != sizeof(*ip) / 4 || (ip->frag_off & bpf_htons(IP_FRAGMENT)))
		return 0;
	if (ip->protocol != IPPROTO_TCP && ip->protocol != IPPROTO_UDP)
		return 0;
	if (!to->is_vxlan) {
		__u32 ifindex = to->ifindex;
		const struct source *receiver = bpf_map_lookup_elem(&sources, &ifindex);

		if (!receiver || (receiver->role != ROUTER && receiver->ipv4 != ip->daddr))
			return 0;
	}
	if (!is_admitted(eth->h_source, 0, 0))
		return is_admitted(eth->h_dest, 0, 0);
	return to->is_vxlan || is_admitted(eth->h_dest, ip->protocol, ports[1]);
}

// True for a TCP segment that opens no connection. False also if that takes a closer look.
static __always_inline int continues_tcp(const struct ethhdr *eth, const void *end)
{
	const __u8 *tcp;

	if (eth->h_proto == bpf_htons(ETH_P_IP)) {
		const struct iphdr *ip = (const void *)(eth + 1);

		tcp = (const void *)(ip + 1);
		if ((const void *)(tcp + TCP_FLAGS_OFFSET + 1) > end || ip->protocol != IPPROTO_TCP)
			return 0;
		if (ip->ihl != sizeof(*ip) / 4 || (ip->frag_off & bpf_htons(IP_FRAGMENT)))
			return 0;
	} else if (eth->h_proto == bpf_htons(ETH_P_IPV6)) {
		const struct ipv6hdr *ip = (const void *)(eth + 1);

		tcp = (const void *)(ip + 1);
		if ((const void *)(tcp + TCP_FLAGS_OFFSET + 1) > end || ip->nexthdr != IPPROTO_TCP)
			return 0;
	} else {
		return 0;
	}
	return (tcp[TCP_FLAGS_OFFSET] & (TCP_SYN | TCP_ACK)) != TCP_SYN;
}

// True if the policy filter has to see the frame.
static __always_inline int concerns_policy(const struct ethhdr *eth, const void *end, const struct source *sender,
					   const struct destination *to)
{
	__u32 ifindex = to->ifindex;

	if (continues_tcp(eth, end))
		return 0;
	if (sender->role == PROTECTED)
		return 1;
	if (to->is_vxlan)
		return 0;
	const struct source *receiver = bpf_map_lookup_elem(&sources, &ifindex);

	return !receiver || receiver->role == PROTECTED;
}

static __always_inline void count(void *map, __u32 key, __u32 bytes)
{
	struct counter *counter = bpf_map_lookup_elem(map, &key);

	if (counter) {
		counter->packets++;
		counter->bytes += bytes;
	}
}

SEC("classifier")
int forward(struct __sk_buff *skb)
{
	const void *end = (const void *)(long)skb->data_end;
	const struct ethhdr *eth = (const void *)(long)skb->data;
	__u32 from = skb->ifindex, length = skb->len, mtu = 0;
	struct mac mac = {};

	if ((const void *)(eth + 1) > end || skb->vlan_present)
		return TC_ACT_UNSPEC;
	struct source *source = bpf_map_lookup_elem(&sources, &from);
	if (!source || (source->role != VXLAN && !may_send(source, eth, end)))
		return TC_ACT_UNSPEC;
	__builtin_memcpy(mac.bytes, eth->h_dest, ETH_ALEN);
	struct destination *to = bpf_map_lookup_elem(&destinations, &mac);
	// A bridge does not send a frame back where it came from.
	if (!to || to->ifindex == from)
		return TC_ACT_UNSPEC;
	if (source->is_filtered ? !passes_filter(eth, end, to) : concerns_policy(eth, end, source, to))
		return TC_ACT_UNSPEC;
	// The helpers that redirect check no MTU.
	if (bpf_check_mtu(skb, to->ifindex, &mtu, 0, 0))
		return TC_ACT_UNSPEC;
	if (to->is_vxlan) {
		count(&counters, TO_OTHER_HOST, length);
		return bpf_redirect(to->ifindex, 0);
	}
	count(&counters, source->role == VXLAN ? FROM_OTHER_HOST : WITHIN_HOST, length);
	count(&received, to->ifindex, length);
	// Before Linux 6.15 the sandbox would drop the frame, because its MAC is not that of the device it arrived at.
	bpf_skb_change_type(skb, PACKET_HOST);
	return bpf_redirect_peer(to->ifindex, 0);
}

char _license[] SEC("license") = "Dual MIT/GPL";
