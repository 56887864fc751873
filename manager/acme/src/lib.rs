//! The certificates of sites: an ACME client, a check that a name resolves to this cluster, and a reader for PEM.
