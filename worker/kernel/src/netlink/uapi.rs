//! Constants of the kernel's netlink interface (include/uapi/linux/{rtnetlink,if_link,neighbor,netfilter}*.h).

pub const REQUEST: u16 = 0x1;
pub const ACK: u16 = 0x4;
pub const DUMP_INTERRUPTED: u16 = 0x10;
pub const REPLACE: u16 = 0x100;
pub const EXCLUSIVE: u16 = 0x200;
pub const DUMP: u16 = 0x300;
pub const CREATE: u16 = 0x400;
pub const APPEND: u16 = 0x800;
pub const CAPPED: u16 = 0x100;

pub const MESSAGE_ERROR: u16 = 2;
pub const MESSAGE_DONE: u16 = 3;
/// `NLMSGERR_ATTR_MSG`: the extended error message.
pub const ERROR_TEXT: u16 = 1;
pub const NESTED: u16 = 0x8000;

pub const NEW_LINK: u16 = 16;
pub const DEL_LINK: u16 = 17;
pub const GET_LINK: u16 = 18;
pub const NEW_ADDR: u16 = 20;
pub const DEL_ADDR: u16 = 21;
pub const GET_ADDR: u16 = 22;
pub const NEW_ROUTE: u16 = 24;
pub const DEL_ROUTE: u16 = 25;
pub const GET_ROUTE: u16 = 26;
pub const NEW_NEIGH: u16 = 28;
pub const DEL_NEIGH: u16 = 29;
pub const GET_NEIGH: u16 = 30;
pub const NEW_RULE: u16 = 32;
pub const DEL_RULE: u16 = 33;
pub const GET_RULE: u16 = 34;
/// `RTM_GETNEXTHOP`, and the attributes of a next-hop object.
pub const GET_NEXT_HOP: u16 = 106;
pub const NHA_ID: u16 = 1;
pub const NHA_GROUP: u16 = 2;
pub const NHA_OIF: u16 = 5;
pub const NHA_GATEWAY: u16 = 6;
/// `RTM_NEWNETCONF`: settings of one interface below /proc/sys/net/ipv4/conf.
pub const NEW_SETTINGS: u16 = 80;
pub const GET_SETTINGS: u16 = 82;

pub const AF_UNSPEC: u8 = 0;
pub const AF_INET: u8 = 2;
pub const AF_BRIDGE: u8 = 7;
pub const AF_INET6: u8 = 10;

/// Multicast groups (`RTNLGRP_*`).
pub const GROUP_LINK: u32 = 1;
pub const GROUP_NEIGH: u32 = 3;
pub const GROUP_IPV4_ADDR: u32 = 5;
pub const GROUP_IPV4_ROUTE: u32 = 7;
pub const GROUP_IPV4_RULE: u32 = 8;
pub const GROUP_IPV6_ADDR: u32 = 9;
pub const GROUP_IPV6_ROUTE: u32 = 11;
pub const GROUP_IPV6_RULE: u32 = 19;
/// `RTNLGRP_IPV4_NETCONF`.
pub const GROUP_IPV4_SETTINGS: u32 = 24;
pub const GROUP_NEXT_HOP: u32 = 32;
/// `NFNLGRP_NFTABLES`.
pub const GROUP_NFTABLES: u32 = 7;

pub const IFF_UP: u32 = 1;
pub const IFF_NOARP: u32 = 0x80;

pub const IFLA_ADDRESS: u16 = 1;
pub const IFLA_IFNAME: u16 = 3;
pub const IFLA_MTU: u16 = 4;
pub const IFLA_LINK: u16 = 5;
pub const IFLA_MASTER: u16 = 10;
pub const IFLA_OPERSTATE: u16 = 16;
/// `IF_OPER_UNKNOWN` (drivers that do not report a state) and `IF_OPER_UP`.
pub const OPERATIONAL: [u8; 2] = [0, 6];
pub const IFLA_LINKINFO: u16 = 18;
pub const IFLA_IFALIAS: u16 = 20;
/// `struct rtnl_link_stats64`.
pub const IFLA_STATS64: u16 = 23;
pub const IFLA_AF_SPEC: u16 = 26;
pub const IFLA_GROUP: u16 = 27;
pub const IFLA_NET_NS_FD: u16 = 28;
pub const IFLA_EXT_MASK: u16 = 29;
/// `RTEXT_FILTER_SKIP_STATS`.
pub const WITHOUT_COUNTERS: u32 = 8;
pub const INFO_KIND: u16 = 1;
pub const INFO_DATA: u16 = 2;
pub const INFO_SLAVE_KIND: u16 = 4;
pub const INFO_SLAVE_DATA: u16 = 5;
pub const VETH_PEER: u16 = 1;
/// The IPv6 settings of a link, as an array of 32-bit numbers.
pub const INET6_CONF: u16 = 2;
/// An index in [`INET6_CONF`].
pub const DEVCONF_DISABLE_IPV6: usize = 26;
pub const INET6_ADDR_GEN_MODE: u16 = 8;
/// `IN6_ADDR_GEN_MODE_NONE`.
pub const GEN_MODE_NONE: u8 = 1;

pub const BR_FORWARD_DELAY: u16 = 1;
pub const BR_STP_STATE: u16 = 5;
pub const BR_MCAST_SNOOPING: u16 = 23;
/// `IFLA_BR_NF_CALL_IPTABLES`, `…_IP6TABLES`, `…_ARPTABLES`.
pub const BR_NF_CALL: [u16; 3] = [36, 37, 38];
/// `IFLA_BRPORT_MODE`.
pub const BRPORT_HAIRPIN: u16 = 4;
pub const BRPORT_LEARNING: u16 = 8;
pub const BRPORT_UNICAST_FLOOD: u16 = 9;
pub const BRPORT_MCAST_FLOOD: u16 = 27;
pub const BRPORT_BCAST_FLOOD: u16 = 30;
pub const BRPORT_NEIGH_SUPPRESS: u16 = 32;
pub const BRPORT_ISOLATED: u16 = 33;

pub const MACVLAN_MODE: u16 = 1;
pub const MACVLAN_PRIVATE: u32 = 1;
pub const MACVLAN_VEPA: u32 = 2;
pub const MACVLAN_BRIDGE: u32 = 4;
pub const MACVLAN_PASSTHRU: u32 = 8;

pub const VXLAN_ID: u16 = 1;
pub const VXLAN_LOCAL: u16 = 4;
pub const VXLAN_LEARNING: u16 = 7;
pub const VXLAN_PORT: u16 = 15;
pub const VXLAN_LOCAL6: u16 = 17;

pub const IFA_ADDRESS: u16 = 1;
pub const IFA_LOCAL: u16 = 2;
pub const IFA_LABEL: u16 = 3;
pub const IFA_BROADCAST: u16 = 4;
pub const IFA_FLAGS: u16 = 8;
/// `IFA_F_NODAD`: no duplicate address detection.
pub const NO_DAD: u32 = 2;
/// `IFA_F_DADFAILED`: another machine had the address already, so the kernel does not use it.
pub const DAD_FAILED: u8 = 8;
/// `IFA_F_NOPREFIXROUTE`: the kernel adds no route to the address's subnet.
pub const NO_PREFIX_ROUTE: u32 = 0x200;

/// `RTM_SETNEIGHTBL` and its attributes.
pub const SET_NEIGHBOUR_TABLE: u16 = 67;
pub const NDTA_NAME: u16 = 1;
pub const NDTA_PARMS: u16 = 6;
pub const NDTPA_IFINDEX: u16 = 1;
pub const NDTPA_RETRANS_TIME: u16 = 5;
pub const NDTPA_UCAST_PROBES: u16 = 10;
pub const NDTPA_MCAST_PROBES: u16 = 11;

pub const RTA_DST: u16 = 1;
pub const RTA_SRC: u16 = 2;
pub const RTA_OIF: u16 = 4;
pub const RTA_GATEWAY: u16 = 5;
pub const RTA_PRIORITY: u16 = 6;
pub const RTA_PREFSRC: u16 = 7;
/// Several next hops.
pub const RTA_MULTIPATH: u16 = 9;
pub const RTA_TABLE: u16 = 15;
/// A router whose address is of another family than the route.
pub const RTA_VIA: u16 = 18;
/// The id of a next-hop object.
pub const RTA_NH_ID: u16 = 30;
pub const RTA_IP_PROTO: u16 = 27;
pub const RTA_DPORT: u16 = 29;
pub const TABLE_MAIN: u8 = 254;
pub const SCOPE_UNIVERSE: u8 = 0;
pub const SCOPE_LINK: u8 = 253;
pub const ROUTE_UNICAST: u8 = 1;
pub const ROUTE_LOCAL: u8 = 2;
/// `RTN_BLACKHOLE`, `RTN_UNREACHABLE` and `RTN_PROHIBIT`. The actions of routing rules have the same numbers.
pub const ROUTE_BLACKHOLE: u8 = 6;
pub const ROUTE_UNREACHABLE: u8 = 7;
pub const ROUTE_PROHIBIT: u8 = 8;

/// Attributes of a routing rule, from linux/fib_rules.h.
pub const FRA_DST: u16 = 1;
pub const FRA_SRC: u16 = 2;
pub const FRA_IIFNAME: u16 = 3;
pub const FRA_PRIORITY: u16 = 6;
pub const FRA_FWMARK: u16 = 10;
pub const FRA_SUPPRESS_IFGROUP: u16 = 13;
pub const FRA_SUPPRESS_PREFIXLEN: u16 = 14;
pub const FRA_TABLE: u16 = 15;
pub const FRA_FWMASK: u16 = 16;
pub const FRA_PROTOCOL: u16 = 21;
pub const FRA_IP_PROTO: u16 = 22;
pub const FRA_SPORT_RANGE: u16 = 23;
pub const FRA_DPORT_RANGE: u16 = 24;
pub const FRA_DPORT_MASK: u16 = 29;
/// `FIB_RULE_INVERT`: the rule matches what its selectors do not.
pub const RULE_INVERTED: u32 = 2;

/// `NETCONFA_IFINDEX`, `NETCONFA_FORWARDING`, `NETCONFA_RP_FILTER`, and the index that means all interfaces.
pub const SETTINGS_INDEX: u16 = 1;
pub const SETTINGS_FORWARDING: u16 = 2;
pub const SETTINGS_SOURCE_CHECK: u16 = 3;
pub const EVERY_INTERFACE: u32 = u32::MAX;

pub const NDA_DST: u16 = 1;
pub const NDA_LLADDR: u16 = 2;
pub const NDA_IFINDEX: u16 = 8;
pub const NDA_MASTER: u16 = 9;
pub const NUD_INCOMPLETE: u16 = 0x01;
pub const NUD_REACHABLE: u16 = 0x02;
pub const NUD_FAILED: u16 = 0x20;
pub const NUD_NOARP: u16 = 0x40;
pub const NUD_PERMANENT: u16 = 0x80;
pub const NTF_SELF: u8 = 0x02;
pub const NTF_MASTER: u8 = 0x04;

/// nftables' part of nfnetlink, in the upper byte of a message type.
pub const NFT: u16 = 10 << 8;
pub const NFNL_SUBSYSTEM_NFTABLES: u16 = 10;
pub const NFNL_BATCH_BEGIN: u16 = 0x10;
pub const NFNL_BATCH_END: u16 = 0x11;
pub const NFT_GET_RULE: u16 = 7;
pub const NFT_NEW_SETELEM: u16 = 12;
pub const NFT_GET_SETELEM: u16 = 13;
pub const NFT_DEL_SETELEM: u16 = 14;
pub const NFT_NEW_GEN: u16 = 15;
/// `NFT_OBJECT_CT_TIMEOUT`.
pub const NFT_OBJECT_TIMEOUTS: u32 = 7;
pub const NFT_FAMILY_INET: u8 = 1;
pub const NFT_FAMILY_IPV4: u8 = 2;
pub const NFT_FAMILY_BRIDGE: u8 = 7;
pub const NFT_FAMILY_IPV6: u8 = 10;
pub const NFTA_RULE_TABLE: u16 = 1;
pub const NFTA_RULE_USERDATA: u16 = 7;
pub const NFTA_ELEMS_TABLE: u16 = 1;
pub const NFTA_ELEMS_SET: u16 = 2;
pub const NFTA_ELEMS_LIST: u16 = 3;
pub const NFTA_LIST_ELEM: u16 = 1;
pub const NFTA_ELEM_KEY: u16 = 1;
pub const NFTA_ELEM_DATA: u16 = 2;
pub const NFTA_ELEM_EXPIRATION: u16 = 5;
pub const NFTA_ELEM_EXPRESSION: u16 = 7;
pub const NFTA_EXPRESSION_DATA: u16 = 2;
pub const NFTA_COUNTER_PACKETS: u16 = 2;
pub const NFTA_DATA_VALUE: u16 = 1;
