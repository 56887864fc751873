//! Translates a table of typed rules into netlink messages, so that no program has to be started for it.

use super::expressions::{Data, Expressions, Field, Meta};
use super::filter::IFNAME;
use super::transaction::Transaction;
use swarm_model::Protocol;
use swarm_overlay::rules::comment;
use swarm_overlay::table::{Action, Condition, Object, Rule, Table};

/// Flags in the TCP header.
const RST: u8 = 0x04;
const ACK: u8 = 0x10;
/// States of a packet in connection tracking (`NF_CT_STATE_BIT`).
const INVALID: u32 = 1;
const NEW: u32 = 8;

/// A table whose rules are all typed.
pub(super) struct TypedTable<'t> {
    table: &'t Table,
    /// Each rule with the name of its chain.
    rules: Vec<(&'t str, &'t [Condition], &'t Action)>,
}

impl<'t> TypedTable<'t> {
    /// `None` if a rule is text.
    pub(super) fn of(table: &'t Table) -> Option<Self> {
        let rules = table.chains.iter().flat_map(|chain| {
            chain.rules.iter().map(|rule| match rule {
                Rule::Typed(conditions, action) => Some((chain.name.as_str(), conditions.as_slice(), action)),
                Rule::Text(_) => None,
            })
        });
        Some(Self { table, rules: rules.collect::<Option<_>>()? })
    }

    /// Adds the same contents as `nft` does for [`Table::creation`].
    pub(super) fn add_to(&self, transaction: &mut Transaction<'_>) {
        for object in &self.table.objects {
            match object {
                Object::Timeouts { name, protocol, seconds } => {
                    transaction.timeouts(name, *protocol, seconds)
                }
                // No typed rule uses such a set.
                Object::RecentAddresses { .. } => {}
            }
        }
        for chain in &self.table.chains {
            transaction.chain(&chain.name, chain.hook);
        }
        let digest = self.table.expected().digest;
        for (number, (chain, conditions, action)) in self.rules.iter().enumerate() {
            let mut rule = Expressions::default();
            conditions.iter().for_each(|condition| require(&mut rule, condition));
            act(&mut rule, action, transaction);
            transaction.rule(chain, &rule, Some(&comment(digest, number)));
        }
    }
}

fn require(rule: &mut Expressions, condition: &Condition) {
    match *condition {
        Condition::Protocol(protocol) => rule.require_protocol(protocol),
        Condition::DestinationPort(protocol, port) => rule
            .require_protocol(protocol)
            .load_field(Field::DESTINATION_PORT)
            .require_equal(&port.to_be_bytes()),
        Condition::Destination(ip) => rule.load_field(Field::DESTINATION).require_equal(&ip.octets()),
        Condition::InputInterface(name) => rule.load_meta(Meta::InputInterface).require_equal(&padded(name)),
        Condition::OutputInterface(name) => {
            rule.load_meta(Meta::OutputInterface).require_equal(&padded(name))
        }
        Condition::MarkIsNot(mark) => rule.load_meta(Meta::Mark).require_other_than(&mark.to_ne_bytes()),
        Condition::ResetWithoutAck => rule
            .require_protocol(Protocol::Tcp)
            .load_field(Field::TCP_FLAGS)
            .mask(&[RST | ACK])
            .require_equal(&[RST]),
        Condition::FlowIsNotNew => rule.load_flow_state().require_other_than(&NEW.to_ne_bytes()),
        Condition::Invalid => rule.load_flow_state().mask(&INVALID.to_ne_bytes()).require_other_than(&[0; 4]),
        Condition::OriginalPortIsNot(port) => {
            rule.load_original_port().require_other_than(&port.to_be_bytes())
        }
    };
}

/// Ends the rule with its action. A map that the action needs is added to the transaction.
fn act(rule: &mut Expressions, action: &Action, transaction: &mut Transaction<'_>) {
    match action {
        Action::Accept => rule.verdict(Data::Accept),
        Action::Drop => rule.verdict(Data::Drop),
        Action::Goto(chain) => rule.verdict(Data::Goto(chain)),
        Action::GotoByDestination(chains) => {
            rule.load_field(Field::DESTINATION).verdict_map(transaction.chains_by_address(chains))
        }
        Action::Dnat(target) => rule.dnat_to(*target),
        Action::DnatToAny(targets) => match targets.as_slice() {
            [only] => rule.load_constant(Data::Address(*only)).dnat(),
            several => {
                let count = u32::try_from(several.len()).unwrap_or(u32::MAX);
                rule.load_random_below(count).map_by(transaction.addresses_by_number(several)).dnat()
            }
        },
        Action::SetTimeouts(object) => rule.set_timeouts(object),
    };
}

fn padded(ifname: &str) -> Vec<u8> {
    ifname.bytes().chain(std::iter::repeat(0)).take(IFNAME).collect()
}
