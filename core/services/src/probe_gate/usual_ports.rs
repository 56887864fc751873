//! Lists the container ports that get an HTTP request although no route names them, and nobody has seen them respond to one.
//!
//! It lists where a request is expected, not where it would do harm, because that is unknown: Redis logs an attack, a log collector stores
//! the request, and a debugger may exit when its first client leaves.

/// True for the default ports of web servers and frameworks, and the numbers that people choose when those are taken.
pub(super) fn is_usual_for_http(target: u16, published: Option<u16>) -> bool {
    published == Some(80)
        || matches!(
            target,
            80..=81
                | 1337
                | 2368
                | 3000..=3020
                | 3333
                | 4000..=4020
                | 4200
                | 4321
                | 4567
                | 5000..=5004
                | 5173
                | 8000..=8099
                | 8501
                | 8888
                | 9000
                | 9292
        )
}

pub(super) fn is_usual_for_https(target: u16, published: Option<u16>) -> bool {
    published == Some(443) || matches!(target, 443 | 4443 | 8443 | 9443)
}
