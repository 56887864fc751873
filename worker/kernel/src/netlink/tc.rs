//! Constants and the header of the kernel's traffic control (include/uapi/linux/{rtnetlink,pkt_sched,pkt_cls,tc_act/tc_mirred}.h).

pub const NEW_QDISC: u16 = 36;
pub const DEL_QDISC: u16 = 37;
pub const NEW_FILTER: u16 = 44;
pub const GET_FILTER: u16 = 46;
pub const GET_QDISC: u16 = 38;
pub const KIND: u16 = 1;
pub const OPTIONS: u16 = 2;
/// `TC_H_INGRESS`, and the handle of the ingress queueing discipline.
pub const INGRESS: u32 = 0xffff_fff1;
pub const INGRESS_HANDLE: u32 = 0xffff_0000;
pub const U32_SELECTOR: u16 = 5;
pub const U32_ACTIONS: u16 = 7;
pub const ACTION_KIND: u16 = 1;
pub const ACTION_OPTIONS: u16 = 2;
pub const MIRRED_PARAMETERS: u16 = 2;
/// `TC_ACT_STOLEN`: the frame is not processed further.
pub const STOLEN: u32 = 4;
/// `TCA_EGRESS_REDIR`: sends the frame itself.
pub const REDIRECT: u32 = 1;
/// `TCA_EGRESS_MIRROR`: sends a copy that shares the frame's data.
pub const MIRROR: u32 = 2;
/// Priority 1, `ETH_P_ALL` in network order.
pub const EVERYTHING: u32 = (1 << 16) | (3u16.to_be() as u32);

/// `tcmsg`.
pub fn header(index: u32, handle: u32, parent: u32, info: u32) -> [u8; 20] {
    let mut header = [0; 20];
    let fields = [index, handle, parent, info].map(u32::to_ne_bytes);
    header.iter_mut().skip(4).zip(fields.iter().flatten()).for_each(|(to, from)| *to = *from);
    header
}
