//! Builds the netlink messages that create or delete one nftables table, and sends them as one transaction. The table has
//! the family `ip` unless a function says otherwise.

use super::expressions::{Data, Expressions, number};
use super::filter::{begin_batch, end_batch, header};
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::*;
use crate::netlink::wire::Messages;
use nix::errno::Errno;
use std::net::Ipv4Addr;
use swarm_model::Protocol;
use swarm_overlay::table::{FlowState, Hook};

/// `include/uapi/linux/netfilter/nf_tables.h`
mod nf {
    pub const NEW_TABLE: u16 = 0;
    pub const DEL_TABLE: u16 = 2;
    pub const NEW_CHAIN: u16 = 3;
    pub const NEW_RULE: u16 = 6;
    pub const DEL_RULE: u16 = 8;
    pub const NEW_SET: u16 = 9;
    pub const NEW_OBJECT: u16 = 18;
    /// The first attribute of every message.
    pub const TABLE_NAME: u16 = 1;
    pub const TABLE_FLAGS: u16 = 2;
    pub const OWNED: u32 = 2;
    pub const CHAIN_NAME: u16 = 3;
    pub const CHAIN_HOOK: u16 = 4;
    pub const CHAIN_TYPE: u16 = 7;
    pub const HOOK_NUMBER: u16 = 1;
    pub const HOOK_PRIORITY: u16 = 2;
    pub const RULE_CHAIN: u16 = 2;
    pub const RULE_EXPRESSIONS: u16 = 4;
    pub const SET_NAME: u16 = 2;
    pub const SET_FLAGS: u16 = 3;
    pub const SET_KEY_TYPE: u16 = 4;
    pub const SET_KEY_LENGTH: u16 = 5;
    pub const SET_DATA_TYPE: u16 = 6;
    pub const SET_DATA_LENGTH: u16 = 7;
    pub const SET_DESCRIPTION: u16 = 9;
    pub const SET_ID: u16 = 10;
    pub const SET_USERDATA: u16 = 13;
    pub const DESCRIPTION_SIZE: u16 = 1;
    /// `NFT_SET_ANONYMOUS | NFT_SET_CONSTANT | NFT_SET_MAP`: a map that is part of one rule.
    pub const ANONYMOUS_MAP: u32 = 0x0b;
    pub const VERDICTS: u32 = 0xffff_ff00;
    pub const ELEMENTS_SET_ID: u16 = 4;
    pub const ELEMENT_DATA: u16 = 2;
    pub const OBJECT_NAME: u16 = 2;
    pub const OBJECT_TYPE: u16 = 3;
    pub const OBJECT_DATA: u16 = 4;
    pub const TIMEOUTS_FAMILY: u16 = 1;
    pub const TIMEOUTS_PROTOCOL: u16 = 2;
    pub const TIMEOUTS_SECONDS: u16 = 3;
}

/// The kernel only stores these values. `nft` needs them to print a table.
mod for_nft {
    pub const INTEGER: u32 = 4;
    pub const IPV4_ADDRESS: u32 = 7;
    pub const HOST_ORDER: u32 = 1;
    pub const NETWORK_ORDER: u32 = 2;
    /// Types in the userdata of a set, and in that of a rule.
    pub const KEY_ORDER: u8 = 0;
    pub const DATA_ORDER: u8 = 1;
    pub const COMMENT: u8 = 0;
}

/// The list of elements is one attribute, which holds 64 KiB. An element takes at most 64 bytes.
const ELEMENTS_PER_MESSAGE: usize = 512;
/// The kernel replaces `%d` by a free number.
const ANONYMOUS: &str = "__map%d";

pub(super) struct Transaction<'t> {
    messages: Messages,
    family: u8,
    table: &'t str,
    /// How many sets were added. A set's number identifies it within the transaction.
    sets: u32,
}

/// A set or map that rules of the same transaction can use.
#[derive(Clone, Copy)]
pub(super) struct SetRef<'n> {
    pub(super) name: &'n str,
    pub(super) id: u32,
}

impl<'t> Transaction<'t> {
    /// Creates the table in the calling thread's namespace, in place of an earlier one. `fill` adds its contents.
    ///
    /// A deletion blocks the creation of interfaces in this namespace for an RCU grace period, about ten milliseconds.
    /// So this first tries without one.
    pub(super) fn create(table: &'t str, fill: impl Fn(&mut Self)) -> Result<(), KernelError> {
        let mut transaction = Self::begin(table);
        transaction.message(nf::NEW_TABLE, CREATE | EXCLUSIVE);
        fill(&mut transaction);
        match transaction.commit("load") {
            Err(error) if error.errno() == Some(Errno::EEXIST) => Self::replace(table, fill),
            created => created,
        }
    }

    /// Like [`Self::create`], for a table that probably exists.
    pub(super) fn replace(table: &'t str, fill: impl Fn(&mut Self)) -> Result<(), KernelError> {
        let mut transaction = Self::begin_with_deletion(table);
        transaction.message(nf::NEW_TABLE, CREATE);
        fill(&mut transaction);
        transaction.commit("load")
    }

    /// Creates a table of family `inet` that lasts as long as the socket `owner`, or deletes its rules if it exists. `fill` adds its contents.
    pub(super) fn refill_owned(
        owner: &mut NetlinkSocket,
        table: &'t str,
        fill: impl FnOnce(&mut Self),
    ) -> Result<(), KernelError> {
        let mut transaction = Self { family: NFT_FAMILY_INET, ..Self::begin(table) };
        number(transaction.message(nf::NEW_TABLE, CREATE), nf::TABLE_FLAGS, nf::OWNED);
        transaction.message(nf::DEL_RULE, 0);
        fill(&mut transaction);
        transaction.commit_on(owner, "load")
    }

    /// Deletes the table if it exists.
    pub(super) fn delete(table: &'t str) -> Result<(), KernelError> {
        Self::begin_with_deletion(table).commit("remove")
    }

    fn begin(table: &'t str) -> Self {
        Self { messages: begin_batch(), family: NFT_FAMILY_IPV4, table, sets: 0 }
    }

    /// Creating the table first makes the deletion work if it does not exist.
    fn begin_with_deletion(table: &'t str) -> Self {
        let mut transaction = Self::begin(table);
        transaction.message(nf::NEW_TABLE, CREATE);
        transaction.delete_table();
        transaction
    }

    pub(super) fn delete_table(&mut self) {
        self.message(nf::DEL_TABLE, 0);
    }

    fn commit(self, verb: &str) -> Result<(), KernelError> {
        self.commit_on(&mut NetlinkSocket::filter()?, verb)
    }

    fn commit_on(self, socket: &mut NetlinkSocket, verb: &str) -> Result<(), KernelError> {
        let (messages, last) = end_batch(self.messages);
        let first_failure = socket.transact(messages, last)?.into_iter().next();
        first_failure
            .map_or(Ok(()), |failure| Err(failure.into_error(format!("{verb} the table {}", self.table))))
    }

    fn message(&mut self, kind: u16, flags: u16) -> &mut Messages {
        self.messages.begin(NFT | kind, flags, &header(self.family, 0)).attr_text(nf::TABLE_NAME, self.table)
    }

    /// Adds a chain. It must be added before the rules and maps that lead to it.
    pub(super) fn chain(&mut self, name: &str, hook: Option<Hook>) {
        let message = self.message(nf::NEW_CHAIN, CREATE).attr_text(nf::CHAIN_NAME, name);
        if let Some(Hook { chain_type, stage, priority }) = hook {
            let at = message.open(nf::CHAIN_HOOK);
            number(message, nf::HOOK_NUMBER, stage as u32).attr(nf::HOOK_PRIORITY, &priority.to_be_bytes());
            message.close(at).attr_text(nf::CHAIN_TYPE, chain_type);
        }
    }

    /// Adds a rule at the end of a chain.
    pub(super) fn rule(&mut self, chain: &str, rule: &Expressions, comment: Option<&str>) {
        let message = self.message(nf::NEW_RULE, CREATE | APPEND).attr_text(nf::RULE_CHAIN, chain);
        message.attr(nf::RULE_EXPRESSIONS | NESTED, rule.attributes());
        if let Some(comment) = comment {
            message
                .attr(NFTA_RULE_USERDATA, &userdata(for_nft::COMMENT, &[comment.as_bytes(), &[0]].concat()));
        }
    }

    /// Adds a map from addresses to chains, for one rule.
    pub(super) fn chains_by_address(&mut self, chains: &[(Ipv4Addr, String)]) -> SetRef<'static> {
        let map = self.set(ANONYMOUS, nf::ANONYMOUS_MAP, for_nft::IPV4_ADDRESS);
        number(&mut self.messages, nf::SET_DATA_TYPE, nf::VERDICTS);
        self.fill_map(map, chains.iter().map(|(ip, chain)| (ip.octets(), Data::Goto(chain))))
    }

    /// Adds a map from 0, 1, 2… to these addresses, for one rule.
    pub(super) fn addresses_by_number(&mut self, addresses: &[Ipv4Addr]) -> SetRef<'static> {
        let map = self.set(ANONYMOUS, nf::ANONYMOUS_MAP, for_nft::INTEGER);
        number(&mut self.messages, nf::SET_DATA_TYPE, for_nft::IPV4_ADDRESS);
        number(&mut self.messages, nf::SET_DATA_LENGTH, 4);
        let key_order = userdata(for_nft::KEY_ORDER, &for_nft::HOST_ORDER.to_ne_bytes());
        let data_order = userdata(for_nft::DATA_ORDER, &for_nft::NETWORK_ORDER.to_ne_bytes());
        self.messages.attr(nf::SET_USERDATA, &[key_order, data_order].concat());
        let numbered = (0_u32..).zip(addresses);
        self.fill_map(map, numbered.map(|(number, ip)| (number.to_ne_bytes(), Data::Address(*ip))))
    }

    /// Begins the message about a set whose keys have four bytes.
    fn set<'n>(&mut self, name: &'n str, flags: u32, key_type: u32) -> SetRef<'n> {
        self.sets += 1;
        let id = self.sets;
        let message = self.message(nf::NEW_SET, CREATE).attr_text(nf::SET_NAME, name);
        number(message, nf::SET_ID, id);
        number(message, nf::SET_FLAGS, flags);
        number(message, nf::SET_KEY_TYPE, key_type);
        number(message, nf::SET_KEY_LENGTH, 4);
        SetRef { name, id }
    }

    /// Ends the message about a map with its size, from which the kernel chooses a data structure. Then adds the entries.
    fn fill_map<'d>(
        &mut self,
        map: SetRef<'static>,
        entries: impl Iterator<Item = ([u8; 4], Data<'d>)>,
    ) -> SetRef<'static> {
        let entries: Vec<_> = entries.map(|(key, data)| (key, Some(data))).collect();
        let description = self.messages.open(nf::SET_DESCRIPTION);
        number(&mut self.messages, nf::DESCRIPTION_SIZE, u32::try_from(entries.len()).unwrap_or(u32::MAX));
        self.messages.close(description);
        self.elements(map, &entries);
        map
    }

    fn elements(&mut self, set: SetRef<'_>, elements: &[([u8; 4], Option<Data<'_>>)]) {
        for chunk in elements.chunks(ELEMENTS_PER_MESSAGE) {
            let message = self.message(NFT_NEW_SETELEM, CREATE).attr_text(NFTA_ELEMS_SET, set.name);
            let list = number(message, nf::ELEMENTS_SET_ID, set.id).open(NFTA_ELEMS_LIST);
            for (key, data) in chunk {
                let element = message.open(NFTA_LIST_ELEM);
                Data::Bytes(key).write(message, NFTA_ELEM_KEY);
                if let Some(data) = data {
                    data.write(message, nf::ELEMENT_DATA);
                }
                message.close(element);
            }
            message.close(list);
        }
    }

    /// Adds a `ct timeout` object.
    pub(super) fn timeouts(&mut self, name: &str, protocol: Protocol, seconds: &[(FlowState, u32)]) {
        let message = self.message(nf::NEW_OBJECT, CREATE).attr_text(nf::OBJECT_NAME, name);
        let data = number(message, nf::OBJECT_TYPE, NFT_OBJECT_TIMEOUTS).open(nf::OBJECT_DATA);
        message.attr(nf::TIMEOUTS_FAMILY, &u16::from(NFT_FAMILY_IPV4).to_be_bytes());
        let by_state = message.attr_u8(nf::TIMEOUTS_PROTOCOL, protocol.number()).open(nf::TIMEOUTS_SECONDS);
        for (state, seconds) in seconds {
            number(message, state.number, *seconds);
        }
        message.close(by_state).close(data);
    }
}

/// One item of userdata as `nft` writes it: type, length and value.
fn userdata(kind: u8, value: &[u8]) -> Vec<u8> {
    [&[kind, u8::try_from(value.len()).unwrap_or(u8::MAX)], value].concat()
}
