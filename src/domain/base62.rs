//! Base 62: short texts for large numbers. Riak writes its vtags and generated keys in it.

const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Five digits are computed at a time, because a division costs much more than the rest.
const FIVE_DIGITS: u64 = 62_u64.pow(5);

/// Writes a number in base 62, without leading zeros. The number comes in bytes, the most significant first. Zero gives
/// the empty text.
pub(crate) fn encode<const BYTES: usize>(number: [u8; BYTES]) -> String {
    // A length cannot be computed from `BYTES`, so only the first quarter is used.
    let mut words = [0_u32; BYTES];
    let words = &mut words[..BYTES.div_ceil(4)];
    for (word, bytes) in words.iter_mut().rev().zip(number.rchunks(4)) {
        *word = bytes.iter().fold(0, |word, byte| word << 8 | u32::from(*byte));
    }
    let mut digits = vec![DIGITS[0]; (BYTES * 3 / 2 + 1).next_multiple_of(5)];
    for five in digits.rchunks_exact_mut(5) {
        let mut remainder = 0;
        for word in &mut *words {
            let dividend = remainder << 32 | u64::from(*word);
            // The quotient fits, because the last remainder was below the divisor.
            *word = (dividend / FIVE_DIGITS) as u32;
            remainder = dividend % FIVE_DIGITS;
        }
        for digit in five.iter_mut().rev() {
            *digit = DIGITS[(remainder % 62) as usize];
            remainder /= 62;
        }
    }
    digits.drain(..digits.iter().take_while(|digit| **digit == DIGITS[0]).count());
    // They are ASCII.
    String::from_utf8(digits).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_numbers_then_capitals_then_small_letters() {
        assert_eq!(encode([0; 2]), "");
        assert_eq!(encode([9]), "9");
        assert_eq!(encode([10]), "A");
        assert_eq!(encode([0, 61]), "z");
        assert_eq!(encode([62]), "10");
        assert_eq!(encode([0xff; 20]).len(), 27);
        assert_eq!(encode(u128::MAX.to_be_bytes()).len(), 22);
    }

    #[test]
    fn all_lengths_read_as_the_same_number() {
        for shift in 0..128 {
            let number = u128::MAX >> shift;
            let text = encode(number.to_be_bytes());
            let digit = |digit| DIGITS.iter().position(|known| *known == digit).unwrap() as u128;
            assert_eq!(text.bytes().fold(0, |read, next| read * 62 + digit(next)), number);
            assert!(!text.starts_with('0'));
        }
        assert_eq!(encode([0, 0, 1, 0, 0, 0, 0]), encode((1_u128 << 32).to_be_bytes()));
    }
}
