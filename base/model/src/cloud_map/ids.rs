//! The alphabets of AWS's ids.

/// Bytes in lower-case base 32 (RFC 4648). Five bytes make eight characters; a rest is ignored.
pub fn base32(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

    let (groups, _) = bytes.as_chunks::<5>();
    let characters = groups.iter().flat_map(|group| {
        let bits = group.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte));
        (0..8).rev().map(move |at| char::from(ALPHABET[(bits >> (5 * at)) as usize & 31]))
    });
    characters.collect()
}

/// A number in lower-case base 36, with leading zeros up to `width` digits.
pub fn base36(mut number: u128, width: usize) -> String {
    let mut digits = Vec::new();
    while number > 0 || digits.len() < width {
        digits.extend(char::from_digit((number % 36) as u32, 36));
        number /= 36;
    }
    digits.into_iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_the_digits_of_aws() {
        assert_eq!(base32(b"fooba"), "mzxw6ytb");
        assert_eq!(base32(&[255; 10]), "7777777777777777");
        assert_eq!(base36(1_522_567_839_414, 8), "jfghkvqu");
        assert_eq!(base36(35, 3), "00z");
    }
}
