//! Copies the name of a CA into a certificate that we make.

use super::CaError;
use rcgen::{DistinguishedName, DnType, DnValue};
use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

/// Rejects names that rcgen would encode differently, because verifiers compare the bytes of issuer and
/// subject.
pub(super) fn copy_subject(cert: &CertificateDer<'_>) -> Result<DistinguishedName, CaError> {
    let (_, parsed) = X509Certificate::from_der(cert).map_err(|_| CaError::Certificate)?;
    let mut name = DistinguishedName::new();
    for part in parsed.subject().iter() {
        let attributes: Vec<_> = part.iter().collect();
        let [attribute] = attributes.as_slice() else { return Err(CaError::Name) };
        let (kind, value) = read_attribute(attribute)?;
        // `push` would replace the first value of this kind.
        if name.get(&kind).is_some() {
            return Err(CaError::Name);
        }
        name.push(kind, value);
    }
    if name.iter().next().is_none() { Err(CaError::Name) } else { Ok(name) }
}

fn read_attribute(attribute: &AttributeTypeAndValue<'_>) -> Result<(DnType, DnValue), CaError> {
    let oid: Vec<u64> = attribute.attr_type().iter().ok_or(CaError::Name)?.collect();
    let text = attribute.as_str().map_err(|_| CaError::Name)?;
    let value = match attribute.attr_value().tag() {
        Tag::Utf8String => DnValue::Utf8String(text.to_owned()),
        Tag::PrintableString => DnValue::PrintableString(text.try_into().map_err(|_| CaError::Name)?),
        Tag::Ia5String => DnValue::Ia5String(text.try_into().map_err(|_| CaError::Name)?),
        _ => return Err(CaError::Name),
    };
    Ok((DnType::from_oid(&oid), value))
}
