//! The key derivation of PKCS#12 (RFC 7292, appendix B.2).
//!
//! The crate `pkcs12` has it too, and checks ours in the tests, but brings a whole library for certificates along.

/// What the derived bytes are for.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Key = 1,
    Vector = 2,
    Mac = 3,
}

/// A hash function, with the length of the blocks that it reads.
pub(super) struct Hash {
    pub(super) block_len: usize,
    pub(super) of: fn(&[u8]) -> Vec<u8>,
}

/// Derive `len` bytes.
pub(super) fn derive(
    hash: &Hash,
    password: &[u8],
    salt: &[u8],
    purpose: Purpose,
    iterations: u32,
    len: usize,
) -> Vec<u8> {
    let fill_blocks = |bytes: &[u8]| -> Vec<u8> {
        let len = bytes.len().next_multiple_of(hash.block_len);
        bytes.iter().copied().cycle().take(len).collect()
    };
    let purpose = vec![purpose as u8; hash.block_len];
    let mut input = [purpose, fill_blocks(salt), fill_blocks(password)].concat();
    let mut derived = Vec::new();
    while derived.len() < len {
        let last = (1..iterations).fold((hash.of)(&input), |last, _| (hash.of)(&last));
        derived.extend_from_slice(&last);
        let addend = fill_blocks(&last);
        for block in input.chunks_mut(hash.block_len).skip(1) {
            add_with_one(block, &addend);
        }
    }
    derived.truncate(len);
    derived
}

/// Add `addend` and 1 to a big-endian number of the same length. An overflow is lost.
fn add_with_one(number: &mut [u8], addend: &[u8]) {
    let mut carry = 1;
    for (byte, added) in number.iter_mut().zip(addend).rev() {
        let [high, low] = (u16::from(*byte) + u16::from(*added) + carry).to_be_bytes();
        (*byte, carry) = (low, high.into());
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};
    use pkcs12::kdf::{Pkcs12KeyType, derive_key};
    use sha1::{Digest, Sha1};
    use sha2::Sha512;

    use super::*;

    #[test]
    fn results_are_those_of_the_crate() {
        let sha1 = Hash {
            block_len: 64,
            of: |bytes| Sha1::digest(bytes).to_vec(),
        };
        let sha512 = Hash {
            block_len: 128,
            of: |bytes| Sha512::digest(bytes).to_vec(),
        };
        for seed in seeds(300) {
            let mut random = Random(seed);
            let mut bytes = || -> Vec<u8> {
                let len = [0, 1, 20, 63, 64, 65, 128, 200][random.index(8)];
                (0..len).map(|_| random.index(256) as u8).collect()
            };
            let (password, salt) = (bytes(), bytes());
            let purpose = [Purpose::Key, Purpose::Vector, Purpose::Mac][random.index(3)];
            let kind = || match purpose {
                Purpose::Key => Pkcs12KeyType::EncryptionKey,
                Purpose::Vector => Pkcs12KeyType::Iv,
                Purpose::Mac => Pkcs12KeyType::Mac,
            };
            let (iterations, len) = (1 + random.index(4), 1 + random.index(200));
            let ours = |hash| derive(hash, &password, &salt, purpose, iterations as u32, len);
            let theirs = [derive_key::<Sha1>, derive_key::<Sha512>]
                .map(|derive| derive(&password, &salt, kind(), iterations as i32, len).unwrap());
            assert_eq!([ours(&sha1), ours(&sha512)], theirs, "seed {seed}");
        }
    }
}
