//! Signs JSON Web Tokens with a private key in PEM.

use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair};

use crate::secret::Secret;
use crate::store;

/// The signature of a message by the algorithm ES256 or else RS256. Errors name the key's file by `setting` and its
/// passphrase by `passphrase_setting`.
pub fn sign(
    algorithm: &str,
    key_file: &str,
    passphrase: Option<&Secret>,
    setting: &str,
    passphrase_setting: &str,
    message: &[u8],
) -> Result<Vec<u8>, String> {
    let key = store::pem_key(&store::read_pem(key_file, setting)?, passphrase, setting, passphrase_setting)?;
    let unfit = |reason: &dyn std::fmt::Display| format!("the key cannot sign by {algorithm}: {reason} ({setting})");
    let random = SystemRandom::new();

    if algorithm == "ES256" {
        let pair =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key, &random).map_err(|error| unfit(&error))?;
        return Ok(pair.sign(&random, message).map_err(|error| unfit(&error))?.as_ref().to_vec());
    }
    let pair = RsaKeyPair::from_pkcs8(&key).or_else(|_| RsaKeyPair::from_der(&key)).map_err(|error| unfit(&error))?;
    let mut signature = vec![0; pair.public().modulus_len()];
    pair.sign(&RSA_PKCS1_SHA256, &random, message, &mut signature).map_err(|error| unfit(&error))?;
    Ok(signature)
}
