//! Turns [`Losses`] into warnings that say what to do.

use super::promotion::Promotion;
use super::replacement::Replacement;
use super::{Losses, RECOMMENDED_MAX_MANAGERS};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::majority;

impl Losses {
    /// Warnings for operators; none if all is well. A single manager is the operator's choice and causes no warning.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        warnings.extend(self.unreachable_managers());
        warnings.extend(self.cut_off_managers());
        warnings.extend(self.distant_managers());
        warnings.extend(self.wrong_addresses());
        warnings.extend(self.full_disks());
        warnings.extend(self.hanging_disks());
        warnings.extend(self.outdated_managers());
        // Without a quorum, nobody can be promoted or demoted.
        if !self.has_quorum() {
            return warnings;
        }
        warnings.extend(self.manager_count());
        warnings.extend(self.zone_distribution());
        if !self.without_zone.is_empty() {
            let verb = if self.without_zone.len() == 1 { "has" } else { "have" };
            let hosts = self.without_zone.join(", ");
            warnings.push(format!(
                "{hosts} {verb} no zone label, so the effect of losing a zone is unknown; add one with `swarmctl node update \
                 --label-add zone=NAME NODE`"
            ));
        }
        warnings
    }

    fn unreachable_managers(&self) -> Option<String> {
        let (verb, start) = match self.unreachable.len() {
            0 => return None,
            1 => ("does", "; start it again"),
            _ => ("do", "; start them again"),
        };
        let subject = self.count_of_voters(&self.unreachable);
        let all_have_moved = self.unreachable.iter().all(|host| self.wrong_address.contains(host));
        let advice = if all_have_moved { "" } else { start };
        Some(format!(
            "{subject} {verb} not respond ({}): {}{advice}",
            self.unreachable.join(", "),
            self.tolerated_losses()
        ))
    }

    fn cut_off_managers(&self) -> Option<String> {
        let subject = self.voters_that(&self.cut_off, "runs, but has", "run, but have")?;
        Some(format!(
            "{subject} no path to the leader ({}): {}; check the route and TCP port 2377 between them",
            self.cut_off.join(", "),
            self.tolerated_losses()
        ))
    }

    fn distant_managers(&self) -> Option<String> {
        let subject = self.voters_that(&self.too_far, "runs, but is", "run, but are")?;
        Some(format!(
            "{subject} too far away to respond in time ({}): {}; `swarmctl doctor` shows the round trip",
            self.too_far.join(", "),
            self.tolerated_losses()
        ))
    }

    /// A manager keeps an address that an operator gave until the operator gives another one, even if the host no longer has that
    /// address.
    fn wrong_addresses(&self) -> Option<String> {
        let (verb, addresses) = match self.wrong_address.len() {
            0 => return None,
            1 => ("runs", "the address it advertises"),
            _ => ("run", "the addresses they advertise"),
        };
        Some(format!(
            "{} {verb}, but the other managers get no response at {addresses}; if the host's address has changed, run \
             `swarmctl rejoin --advertise-addr NEW_ADDRESS OTHER_MANAGER` there",
            self.wrong_address.join(", ")
        ))
    }

    /// A manager with a full disk responds but cannot store changes, so it does not help to reach a decision.
    fn full_disks(&self) -> Option<String> {
        let (has, location) = match self.disk_full.len() {
            0 => return None,
            1 => ("has", "there"),
            _ => ("have", "on each of them"),
        };
        let subject = self.count_of_voters(&self.disk_full);
        Some(format!(
            "{subject} {has} no space left on the disk that holds the Raft log ({}) and cannot store changes: {}; free some \
             space {location}",
            self.disk_full.join(", "),
            self.tolerated_losses()
        ))
    }

    fn hanging_disks(&self) -> Option<String> {
        let subject =
            self.voters_that(&self.disk_hangs, "has an unresponsive disk", "have unresponsive disks")?;
        Some(format!(
            "{subject} ({}) and cannot store changes: {}; see `dmesg` there",
            self.disk_hangs.join(", "),
            self.tolerated_losses()
        ))
    }

    /// Such a manager joins Raft again by itself as soon as the others have a quorum.
    fn outdated_managers(&self) -> Option<String> {
        let subject = self.voters_that(&self.outdated, "has", "have")?;
        Some(format!(
            "{subject} been restored to an earlier state ({}) and cannot vote until the others have a quorum \
             without it: {}",
            self.outdated.join(", "),
            self.tolerated_losses()
        ))
    }

    /// Counts the hosts and adds the verb that agrees, as in `2 of 5 managers have`. `None` if there are no hosts.
    fn voters_that(&self, hosts: &[String], singular: &str, plural: &str) -> Option<String> {
        let verb = if hosts.len() == 1 { singular } else { plural };
        (!hosts.is_empty()).then(|| format!("{} {verb}", self.count_of_voters(hosts)))
    }

    fn count_of_voters(&self, hosts: &[String]) -> String {
        format!("{} of {} managers", hosts.len(), self.voters)
    }

    fn tolerated_losses(&self) -> String {
        if !self.has_quorum() {
            return "the quorum is lost, and nothing can be changed".to_string();
        }
        match self.survives() {
            0 => "no further manager can be lost".to_string(),
            more => format!("{more} more can be lost{}", self.except_zones()),
        }
    }

    /// Names the zones whose loss would cost the quorum now. Crowded zones are left out, because they have a warning of their own.
    fn except_zones(&self) -> String {
        let is_not_crowded = |zone: &&String| !self.crowded_zones.iter().any(|(crowded, _)| crowded == *zone);
        let zones: Vec<&str> =
            self.critical_zones.iter().filter(is_not_crowded).map(String::as_str).collect();
        match zones.as_slice() {
            [] => String::new(),
            zones => format!(", but not all of zone {}", zones.join(" or ")),
        }
    }

    fn manager_count(&self) -> Option<String> {
        let voters = self.voters;
        if voters > RECOMMENDED_MAX_MANAGERS {
            let (needed, max) = (majority(voters), RECOMMENDED_MAX_MANAGERS);
            return Some(format!(
                "{voters} managers are more than needed: each change waits for {needed} of them, and {max} already \
                 tolerate the loss of {}; demote some with `swarmctl node demote`",
                max - majority(max)
            ));
        }
        let text = match voters {
            0 => return None,
            2 => "2 managers tolerate no failure, just like a single manager".to_string(),
            _ if voters.is_multiple_of(2) => {
                format!("{voters} managers tolerate no more failures than {}", voters - 1)
            }
            _ => return None,
        };
        // If the same promotion also spreads the managers over zones, the warning about zones gives the advice.
        let spreads_zones = self.promotion.as_ref().is_some_and(|promotion| promotion.spreads_zones);
        if spreads_zones && !self.crowded_zones.is_empty() {
            return Some(text);
        }
        let advice = match &self.promotion {
            Some(promotion) => promotion_advice(promotion),
            None if voters == 2 => "join a third one with `swarmctl join-token manager`".to_string(),
            None => "join one more with `swarmctl join-token manager`, or demote one".to_string(),
        };
        Some(format!("{text}; {advice}"))
    }

    fn zone_distribution(&self) -> Option<String> {
        let (zone, inside) = self.crowded_zones.first()?;
        let text = if *inside == self.voters {
            format!("all {inside} managers are in zone {zone} and would be lost with it")
        } else {
            let zones: Vec<String> = self
                .crowded_zones
                .iter()
                .map(|(zone, inside)| format!("{zone} ({inside} of {} managers)", self.voters))
                .collect();
            format!("losing zone {} would break the quorum", zones.join(" or "))
        };
        let advice = match (&self.promotion, &self.replacement) {
            (Some(promotion), _) if promotion.spreads_zones => promotion_advice(promotion),
            (_, Some(replacement)) => replacement_advice(replacement),
            (_, None) => "promoting the existing workers does not help; join nodes in other zones with `--label zone=NAME`"
                .to_string(),
        };
        Some(format!("{text}; {advice}"))
    }
}

/// Advises to promote first, so that there are never fewer managers than before.
fn replacement_advice(Replacement { promote, demote }: &Replacement) -> String {
    match promote.as_slice() {
        [] => format!("fix it with `swarmctl node demote {}`", demote.join(" ")),
        promote => format!(
            "fix it with `swarmctl node promote {}`, and `swarmctl node demote {}` once that is done",
            promote.join(" "),
            demote.join(" ")
        ),
    }
}

/// As in ``fix it with `swarmctl node promote h4` (zone c)``.
fn promotion_advice(promotion: &Promotion) -> String {
    let hosts: Vec<&str> = promotion.workers.iter().map(|(host, _)| host.as_str()).collect();
    let mut zones: Vec<&str> = promotion.workers.iter().filter_map(|(_, zone)| zone.as_deref()).collect();
    zones.dedup();
    let within = match zones.as_slice() {
        [] => String::new(),
        [zone] => format!(" (zone {zone})"),
        zones => format!(" (zones {})", zones.join(", ")),
    };
    format!("fix it with `swarmctl node promote {}`{within}", hosts.join(" "))
}
