//! Random ids, from the generator that TLS uses.

/// A random id, so that no two processes make the same claims or markers.
pub(crate) fn random() -> Result<u128, String> {
    let mut bytes = [0; 16];
    let random = oncegate_tls::provider().secure_random;
    random.fill(&mut bytes).map_err(|_| "this machine has no random numbers".to_owned())?;
    Ok(u128::from_le_bytes(bytes))
}
