//! The keys and signature algorithms that are strong enough, for certificates and handshakes. aws-lc does the arithmetic.

use aws_lc_rs::signature as lc;
use aws_lc_rs::signature::{RsaParameters, RsaPssSaltLength, VerificationAlgorithm};
use rustls::SignatureScheme;
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::signature_algorithm::RsaSsaPssParams;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

use super::refusal::{Reason, printable};
use crate::tls::der::dotted;

const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const ED25519: &str = "1.3.101.112";

/// The signatures of handshakes, in order of preference.
pub(in crate::tls) const SCHEMES: [(SignatureScheme, Algorithm); 10] = {
    use Algorithm::{Ecdsa, Ed25519, Pkcs1, Pss};
    use Hash::{Sha256, Sha384, Sha512};
    [
        (SignatureScheme::ECDSA_NISTP384_SHA384, Ecdsa(Sha384)),
        (SignatureScheme::ECDSA_NISTP256_SHA256, Ecdsa(Sha256)),
        (SignatureScheme::ECDSA_NISTP521_SHA512, Ecdsa(Sha512)),
        (SignatureScheme::ED25519, Ed25519),
        (SignatureScheme::RSA_PSS_SHA512, Pss(Sha512, 64)),
        (SignatureScheme::RSA_PSS_SHA384, Pss(Sha384, 48)),
        (SignatureScheme::RSA_PSS_SHA256, Pss(Sha256, 32)),
        (SignatureScheme::RSA_PKCS1_SHA512, Pkcs1(Sha512)),
        (SignatureScheme::RSA_PKCS1_SHA384, Pkcs1(Sha384)),
        (SignatureScheme::RSA_PKCS1_SHA256, Pkcs1(Sha256)),
    ]
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tls) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    fn choose<T>(self, [sha256, sha384, sha512]: [T; 3]) -> T {
        match self {
            Self::Sha256 => sha256,
            Self::Sha384 => sha384,
            Self::Sha512 => sha512,
        }
    }
}

/// How a signature is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tls) enum Algorithm {
    Pkcs1(Hash),
    /// With the length of the salt.
    Pss(Hash, u16),
    Ecdsa(Hash),
    Ed25519,
}

impl Algorithm {
    pub(super) fn parse(identifier: &AlgorithmIdentifier<'_>) -> Result<Self, Reason> {
        let id = dotted(&identifier.algorithm);
        let weak = |name: &str| Reason::WeakSignature(printable(name));
        let known = match id.as_str() {
            "1.2.840.113549.1.1.11" => Self::Pkcs1(Hash::Sha256),
            "1.2.840.113549.1.1.12" => Self::Pkcs1(Hash::Sha384),
            "1.2.840.113549.1.1.13" => Self::Pkcs1(Hash::Sha512),
            "1.2.840.10045.4.3.2" => Self::Ecdsa(Hash::Sha256),
            "1.2.840.10045.4.3.3" => Self::Ecdsa(Hash::Sha384),
            "1.2.840.10045.4.3.4" => Self::Ecdsa(Hash::Sha512),
            ED25519 => Self::Ed25519,
            RSA_PSS => {
                let pss = Self::pss(identifier);
                return pss.ok_or_else(|| weak("RSA-PSS with a weak hash or two different ones"));
            }
            "1.2.840.113549.1.1.2" => return Err(weak("MD2")),
            "1.2.840.113549.1.1.4" => return Err(weak("MD5")),
            "1.2.840.113549.1.1.5" | "1.3.14.3.2.29" | "1.2.840.10045.4.1" => {
                return Err(weak("SHA-1"));
            }
            "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => return Err(weak("SHA-224")),
            "1.2.840.10040.4.3" | "2.16.840.1.101.3.4.3.2" => return Err(weak("DSA")),
            "1.3.101.113" => return Err(weak("Ed448")),
            other => return Err(weak(&format!("the algorithm {other}"))),
        };
        match parameters(identifier) {
            None => Ok(known),
            Some(_) => Err(weak(&format!("the algorithm {id} with parameters"))),
        }
    }

    fn pss(identifier: &AlgorithmIdentifier<'_>) -> Option<Self> {
        let pss = RsaSsaPssParams::try_from(identifier.parameters.as_ref()?).ok()?;
        let hash = match dotted(pss.hash_algorithm_oid()).as_str() {
            "2.16.840.1.101.3.4.2.1" => Hash::Sha256,
            "2.16.840.1.101.3.4.2.2" => Hash::Sha384,
            "2.16.840.1.101.3.4.2.3" => Hash::Sha512,
            _ => return None,
        };
        let mask = pss.mask_gen_algorithm().ok()?;
        let is_usual = dotted(&mask.mgf) == "1.2.840.113549.1.1.8"
            && mask.hash == *pss.hash_algorithm_oid()
            && pss.trailer_field() == 1;
        let salt = u16::try_from(pss.salt_length()).ok()?;
        is_usual.then_some(Self::Pss(hash, salt))
    }
}

/// The parameters of an algorithm, of which NULL is none.
fn parameters<'a>(identifier: &AlgorithmIdentifier<'a>) -> Option<&'a [u8]> {
    let parameters = identifier.parameters.as_ref();
    let parameters = parameters.filter(|any| any.tag() != Tag::Null);
    parameters.map(|any| any.data)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Rsa,
    /// An RSA key that is only for PSS, perhaps only with one hash and a shortest salt.
    RsaPss(Option<Algorithm>),
    P256,
    P384,
    P521,
    Ed25519,
}

/// The key in a certificate.
#[derive(Debug)]
pub(in crate::tls) struct PublicKey {
    /// The encoded `SubjectPublicKeyInfo`.
    pub(in crate::tls) encoded: Vec<u8>,
    bits: Vec<u8>,
    /// The error describes a key that cannot be used.
    kind: Result<Kind, String>,
}

impl PublicKey {
    pub(super) fn new(info: &SubjectPublicKeyInfo<'_>) -> Self {
        Self {
            encoded: info.raw.to_vec(),
            bits: info.subject_public_key.data.to_vec(),
            kind: kind(info),
        }
    }

    /// Check that it can sign a handshake.
    pub(super) fn check(&self) -> Result<(), Reason> {
        match self.kind.clone().map_err(Reason::WeakKey)? {
            Kind::RsaPss(_) => Err(Reason::WeakKey("RSA only for PSS".to_owned())),
            _ => Ok(()),
        }
    }

    /// Check that this key has made `signature` of `message`.
    pub(in crate::tls) fn verify(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), Reason> {
        let pss: RsaParameters;
        let kind = self.kind.clone().map_err(Reason::WeakKey)?;
        let verifier: &dyn VerificationAlgorithm = match (kind, algorithm) {
            (Kind::Rsa, Algorithm::Pkcs1(hash)) => hash.choose([
                &lc::RSA_PKCS1_2048_8192_SHA256,
                &lc::RSA_PKCS1_2048_8192_SHA384,
                &lc::RSA_PKCS1_2048_8192_SHA512,
            ]),
            (Kind::RsaPss(Some(Algorithm::Pss(only, shortest))), Algorithm::Pss(hash, salt))
                if hash != only || salt < shortest =>
            {
                return Err(Reason::BadSignature);
            }
            (Kind::Rsa | Kind::RsaPss(_), Algorithm::Pss(hash, salt)) => {
                let usual = hash.choose([
                    lc::RSA_PSS_2048_8192_SHA256,
                    lc::RSA_PSS_2048_8192_SHA384,
                    lc::RSA_PSS_2048_8192_SHA512,
                ]);
                pss = usual.with_pss_salt_length(RsaPssSaltLength::Custom(salt));
                &pss
            }
            (Kind::P256, Algorithm::Ecdsa(hash)) => hash.choose([
                &lc::ECDSA_P256_SHA256_ASN1,
                &lc::ECDSA_P256_SHA384_ASN1,
                &lc::ECDSA_P256_SHA512_ASN1,
            ]),
            (Kind::P384, Algorithm::Ecdsa(hash)) => hash.choose([
                &lc::ECDSA_P384_SHA256_ASN1,
                &lc::ECDSA_P384_SHA384_ASN1,
                &lc::ECDSA_P384_SHA512_ASN1,
            ]),
            (Kind::P521, Algorithm::Ecdsa(hash)) => hash.choose([
                &lc::ECDSA_P521_SHA256_ASN1,
                &lc::ECDSA_P521_SHA384_ASN1,
                &lc::ECDSA_P521_SHA512_ASN1,
            ]),
            (Kind::Ed25519, Algorithm::Ed25519) => &lc::ED25519,
            _ => return Err(Reason::BadSignature),
        };
        let verified = verifier.verify_sig(&self.bits, message, signature);
        verified.map_err(|_| Reason::BadSignature)
    }
}

fn kind(info: &SubjectPublicKeyInfo<'_>) -> Result<Kind, String> {
    /// The first byte of a point on a curve that is not compressed; Java reads no others.
    const UNCOMPRESSED: u8 = 4;
    let (algorithm, bits) = (&info.algorithm, &*info.subject_public_key.data);
    let rsa = |kind| match RsaParameters::public_modulus_len(bits) {
        Ok(2048..=8192) => Ok(kind),
        Ok(length) => Err(format!("RSA of {length} bits")),
        Err(_) => Err("RSA with invalid numbers".to_owned()),
    };
    match dotted(&algorithm.algorithm).as_str() {
        "1.2.840.113549.1.1.1" => rsa(Kind::Rsa),
        RSA_PSS => match (parameters(algorithm), Algorithm::pss(algorithm)) {
            (Some(_), None) => Err("RSA only for PSS with a weak hash".to_owned()),
            (_, only) => rsa(Kind::RsaPss(only)),
        },
        "1.2.840.10045.2.1" if bits.first() != Some(&UNCOMPRESSED) => {
            Err("a compressed point".to_owned())
        }
        "1.2.840.10045.2.1" => {
            let curve = algorithm.parameters.as_ref();
            let curve = curve.and_then(|any| Some(dotted(&any.as_oid().ok()?)));
            match curve.as_deref() {
                Some("1.2.840.10045.3.1.7") => Ok(Kind::P256),
                Some("1.3.132.0.34") => Ok(Kind::P384),
                Some("1.3.132.0.35") => Ok(Kind::P521),
                Some(other) => Err(printable(&format!("the curve {other}"))),
                None => Err("a curve without a name".to_owned()),
            }
        }
        ED25519 if bits.len() == 32 => Ok(Kind::Ed25519),
        "1.2.840.10040.4.1" => Err("DSA".to_owned()),
        "1.3.101.113" => Err("Ed448".to_owned()),
        other => Err(printable(&format!("the algorithm {other}"))),
    }
}
