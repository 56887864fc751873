//! The metrics of the HTTP proxy on an edge node.

use super::text::{Metric, number};
use swarm_proxy::ResponseCount;

pub fn of_routes(counts: Vec<ResponseCount>) -> Metric {
    let sample = |ResponseCount { route, status, count }| {
        (vec![("route", route), ("status", status.to_string())], number(count))
    };
    Metric {
        samples: counts.into_iter().map(sample).collect(),
        ..Metric::counter("swarmd_http_responses_total", "Responses of this node's HTTP proxy.", 0)
    }
}
