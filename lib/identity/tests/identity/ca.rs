//! Tests which requests the CA signs and what its certificates contain.

use crate::support::{Cluster, DAY_MS};
use rcgen::{CertificateParams, CustomExtension, DnType, IsCa, KeyPair, PKCS_ECDSA_P384_SHA384, SanType};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use swarm_identity::{
    CaDigest, CaError, IdentityError, MANAGER_NAME, NodeIdentity, NodeKey, Peer, PemError, RootCa,
    UserIdentity, UserSubject, Validity, new_key_and_csr, node_name, random,
};
use swarm_model::Role;
use swarm_os::now_ms;
use x509_parser::prelude::{FromDer, X509Certificate};

fn certs(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().expect("PEM")
}

fn dns_names(cert: &X509Certificate<'_>) -> Vec<String> {
    let san = cert.subject_alternative_name().expect("readable").expect("names");
    san.value.general_names.iter().map(|name| name.to_string()).collect()
}

fn valid() -> Validity {
    Validity::starting(now_ms(), DAY_MS)
}

#[test]
fn certificate_names_node_role_and_cluster() {
    let cluster = Cluster::new();
    for role in [Role::Worker, Role::Manager] {
        let subject = cluster.subject(role);
        let (_, csr) = new_key_and_csr().expect("a key");
        let now = now_ms();
        let pem = cluster.ca.sign(&csr, &subject, Validity::starting(now, DAY_MS)).expect("signed");
        let chain = certs(&pem);
        assert_eq!(chain.len(), 2, "the node's certificate, then the root");
        assert_eq!(CaDigest::of_certificate(&chain[1]), cluster.ca.digest());

        let peer = Peer::from_der(&chain[0]).expect("ours");
        assert_eq!((peer.node, peer.role, peer.cluster), (subject.node, role, cluster.id));
        assert_eq!(peer.expires_ms / 1_000, (now + DAY_MS) / 1_000);

        let (_, cert) = X509Certificate::from_der(&chain[0]).expect("X.509");
        let from = cert.validity().not_before.timestamp() as u64;
        assert_eq!(from, (now - 3_600_000) / 1_000, "backdated by an hour");
        let mut names = vec![format!("DNSName({})", node_name(subject.node))];
        names.extend((role == Role::Manager).then(|| format!("DNSName({MANAGER_NAME})")));
        assert_eq!(dns_names(&cert), names);
        let usage = cert.extended_key_usage().expect("readable").expect("there").value;
        assert!(usage.client_auth && usage.server_auth && !usage.any);
        assert!(!cert.is_ca());
    }
}

/// The request asks for another node ID, the manager role and further extensions.
#[test]
fn subject_and_extensions_of_a_request_are_ignored() {
    let cluster = Cluster::new();
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let mut asked = CertificateParams::new(vec![MANAGER_NAME.to_owned()]).expect("params");
    asked.distinguished_name.push(DnType::CommonName, random::new_id::<()>().to_string());
    asked.distinguished_name.push(DnType::OrganizationalUnitName, "swarm-manager");
    asked.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    asked.subject_alt_names.push(SanType::DnsName("evil.example".try_into().expect("a name")));
    asked.custom_extensions.push(CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]));
    let csr = asked.serialize_request(&key).expect("a request").der().to_vec();

    let subject = cluster.subject(Role::Worker);
    let chain = certs(&cluster.ca.sign(&csr, &subject, valid()).expect("signed"));
    let peer = Peer::from_der(&chain[0]).expect("ours");
    assert_eq!((peer.node, peer.role), (subject.node, Role::Worker));
    let (_, cert) = X509Certificate::from_der(&chain[0]).expect("X.509");
    assert_eq!(dns_names(&cert), [format!("DNSName({})", node_name(subject.node))]);
    assert!(!cert.is_ca());
    assert!(cert.extensions().iter().all(|e| e.oid.to_id_string() != "1.2.3.4"));
}

#[test]
fn only_p256_requests_that_prove_their_key_are_signed() {
    let cluster = Cluster::new();
    let refused =
        |csr: &[u8]| cluster.ca.sign(csr, &cluster.subject(Role::Worker), valid()).expect_err("refused");
    assert_eq!(refused(&rsa_request()), CaError::RequestKey);

    let p384 = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).expect("a key");
    let csr = CertificateParams::default().serialize_request(&p384).expect("a request");
    assert_eq!(refused(csr.der()), CaError::RequestKey);

    let (_, mut csr) = new_key_and_csr().expect("a key");
    assert_eq!(refused(&csr[..csr.len() - 1]), CaError::RequestEncoding);
    assert_eq!(refused(&[csr.as_slice(), &[0]].concat()), CaError::RequestEncoding);
    assert_eq!(refused(&[]), CaError::RequestEncoding);
    assert_eq!(refused(&[0x30; 5_000]), CaError::RequestTooLarge { bytes: 5_000, most: 4_096 });
    let last = csr.last_mut().expect("bytes");
    *last ^= 1;
    assert_eq!(refused(&csr), CaError::RequestSignature);
}

/// The request contains another node's public key.
#[test]
fn request_for_somebody_elses_key_is_rejected() {
    let cluster = Cluster::new();
    let (_, mine) = new_key_and_csr().expect("a key");
    let theirs = NodeKey::generate().expect("a key").csr().expect("a request");
    // Our request, with our public key replaced by that of the other request. The signature is still made
    // with our key.
    // A public key has 65 bytes. It follows the header of its BIT STRING: tag 0x03, length 0x42 and a zero byte.
    let point = |csr: &[u8]| csr.windows(2).position(|w| w == [0x03, 0x42]).expect("a point") + 3;
    let mut forged = mine.clone();
    let (to, from) = (point(&mine), point(&theirs));
    forged[to..to + 65].copy_from_slice(&theirs[from..from + 65]);
    let refused = cluster.ca.sign(&forged, &cluster.subject(Role::Worker), valid());
    assert_eq!(refused, Err(CaError::RequestSignature));
}

#[test]
fn ca_is_restored_from_its_pem() {
    let cluster = Cluster::new();
    let key = cluster.ca.key_pem().expect("PEM");
    let again = RootCa::from_pem(cluster.ca.cert_pem(), &key).expect("the same CA");
    assert_eq!(again.digest(), cluster.ca.digest());
    let (key, csr) = new_key_and_csr().expect("a key");
    let chain = again.sign(&csr, &cluster.subject(Role::Worker), valid()).expect("signed");
    NodeIdentity::issued(key, &chain, &cluster.ca.digest()).expect("ours");
}

/// The replicated state may contain the root's certificate and its private key in one PEM text. Every node
/// receives certificates from that text, and must not receive the key.
#[test]
fn ca_read_from_a_file_with_its_key_never_sends_the_key() {
    let cluster = Cluster::new();
    let both = format!("{}{}", *cluster.ca.key_pem().expect("PEM"), cluster.ca.cert_pem());
    let ca = RootCa::from_pem(&both, &both).expect("the same CA").with_intermediates(&both);
    assert_eq!(ca.cert_pem(), cluster.ca.cert_pem());
    let (key, csr) = new_key_and_csr().expect("a key");
    let chain = ca.sign(&csr, &cluster.subject(Role::Worker), valid()).expect("signed");
    assert!(!chain.contains("PRIVATE KEY"));

    // A manager of an earlier release also sends the key.
    let sent = format!("{chain}{both}");
    let node = NodeIdentity::new(key, &sent, &both).expect("ours");
    assert!(!node.chain_pem().contains("PRIVATE KEY") && node.root_pem() == cluster.ca.cert_pem());
    let (key, csr) = new_key_and_csr().expect("a key");
    let own = key.to_pem().expect("PEM");
    let subject = UserSubject { user: random::new_id(), cluster: cluster.id };
    let sent = format!("{}{both}", ca.sign_user(&csr, &subject, valid()).expect("signed"));
    let user = UserIdentity::from_pem(&format!("{}{sent}", *own)).expect("its own key comes first");
    let kept = user.to_pem().expect("PEM");
    assert!(kept.starts_with(own.as_str()) && kept.matches("PRIVATE KEY").count() == 2);
}

#[test]
fn ca_with_mismatched_key_or_certificate_is_rejected() {
    let (one, other) = (Cluster::new(), Cluster::new());
    let key = |c: &Cluster| c.ca.key_pem().expect("PEM").to_string();
    let refused = |cert: &str, key: &str| RootCa::from_pem(cert, key).expect_err("refused");
    assert_eq!(refused(one.ca.cert_pem(), &key(&other)), CaError::KeyMismatch);
    assert_eq!(refused("", &key(&one)), CaError::Pem(PemError::Empty));
    let two = format!("{}{}", one.ca.cert_pem(), other.ca.cert_pem());
    assert_eq!(refused(&two, &key(&one)), CaError::Pem(PemError::Several { found: 2 }));
    assert!(matches!(refused(one.ca.cert_pem(), "no key"), CaError::Key(_)));
    assert_eq!(refused(&key(&one), one.ca.cert_pem()), CaError::Pem(PemError::KeyAlone));

    let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let leaf = CertificateParams::default().self_signed(&pair).expect("a certificate");
    assert_eq!(refused(&leaf.pem(), &pair.serialize_pem()), CaError::NotACa);
}

#[test]
fn no_certificate_outlives_the_root() {
    let cluster = Cluster::new();
    let century = Validity::starting(now_ms(), 100 * 365 * DAY_MS);
    let node = cluster.certify(&cluster.subject(Role::Worker), century);
    let root = certs(cluster.ca.cert_pem());
    let (_, root) = X509Certificate::from_der(&root[0]).expect("X.509");
    assert_eq!(node.peer().expires_ms, root.validity().not_after.timestamp() as u64 * 1_000);

    let (_, csr) = new_key_and_csr().expect("a key");
    let after = Validity::starting(now_ms() + 30 * 365 * DAY_MS, DAY_MS);
    let refused = cluster.ca.sign(&csr, &cluster.subject(Role::Worker), after);
    assert!(matches!(refused, Err(CaError::RootExpired { .. })), "{refused:?}");
    let empty = Validity { from_ms: 5, until_ms: 5 };
    let refused = cluster.ca.sign(&csr, &cluster.subject(Role::Worker), empty);
    assert!(matches!(refused, Err(CaError::Validity { .. })), "{refused:?}");
}

#[test]
fn identity_with_mismatched_parts_is_rejected() {
    let (ours, other) = (Cluster::new(), Cluster::new());
    let (key, csr) = new_key_and_csr().expect("a key");
    let chain = ours.ca.sign(&csr, &ours.subject(Role::Worker), valid()).expect("signed");
    let another = || NodeKey::generate().expect("a key");
    let refused = |r: Result<NodeIdentity, IdentityError>| r.expect_err("refused");
    assert_eq!(
        refused(NodeIdentity::issued(another(), &chain, &ours.ca.digest())),
        IdentityError::KeyMismatch
    );
    let expected = other.ca.digest();
    assert_eq!(
        refused(NodeIdentity::issued(another(), &chain, &expected)),
        IdentityError::OtherRoot { expected }
    );
    assert_eq!(refused(NodeIdentity::new(key, &chain, other.ca.cert_pem())), IdentityError::NotIssuedByRoot);
    assert!(matches!(refused(NodeIdentity::new(another(), "", &chain)), IdentityError::Pem { .. }));
    // A root certificate names no node.
    let root = ours.ca.cert_pem();
    assert!(matches!(refused(NodeIdentity::new(another(), root, root)), IdentityError::Certificate(_)));
}

#[test]
fn debug_shows_no_key() {
    let cluster = Cluster::new();
    let node = cluster.node(Role::Worker);
    let key = NodeKey::generate().expect("a key");
    assert_eq!(format!("{key:?}"), "NodeKey(…)");
    assert_eq!(format!("{:?}", cluster.ca), format!("RootCa({})", cluster.ca.digest()));
    assert_eq!(format!("{node:?}"), format!("NodeIdentity({:?})", node.peer()));
}

/// A valid RSA-2048 request from a file, because rcgen with ring cannot generate RSA keys.
fn rsa_request() -> Vec<u8> {
    include_bytes!("rsa-2048.csr.der").to_vec()
}
