//! The codes of the findings about tunnels. Both `tunnels` and `merge` need them.

pub(crate) const TUNNEL_DOWN: &str = "tunnel-down";
pub(crate) const TUNNEL_LOST: &str = "tunnel-lost";
pub(crate) const TUNNEL_BLOCKED: &str = "tunnel-blocked";
pub(crate) const TUNNEL_UNANSWERED: &str = "tunnel-unanswered";
pub(crate) const TUNNEL_APART: &str = "tunnel-apart";
