//! Gives each JSON number one canonical text, so that `1`, `1.0` and `1e0` have the same hash.
//!
//! The text is that of ECMAScript, as in RFC 8785, if it has exactly the number's value. Otherwise all digits are
//! kept, so that two different numbers never get the same text.

/// A number of up to 15 bytes, and what follows it. A double holds every number with so few digits.
pub(super) type NumberWindow = [u8; 16];

/// The fast path for a short number without an exponent, whose canonical text only lacks the zeros at the end of its
/// fraction. Returns the lengths of the canonical and the written text: `(3, 4)` for `1.50`. `None` if the number needs
/// `text`, or is invalid. `first` is the position of its first digit: 1 after a minus sign, and otherwise 0.
#[inline(always)]
pub(super) fn short(window: &NumberWindow, first: usize) -> Option<(usize, usize)> {
    let is_below_one = window[first] == b'0';
    let mut end = first + 1;
    while !is_below_one && window.get(end)?.is_ascii_digit() {
        end += 1;
    }
    let point = end;
    let mut canonical_end = end;
    if window[point] == b'.' {
        end += 1;
        while let digit @ b'0'..=b'9' = *window.get(end)? {
            end += 1;
            canonical_end = if digit == b'0' { canonical_end } else { end };
        }
    }
    // -0 is written as 0, and a number below a millionth with an exponent.
    let is_rewritten = is_below_one
        && (first == 1 && canonical_end == point || window[point..].starts_with(b".000000"));
    (end != point + 1 && !matches!(window[end], b'e' | b'E') && !is_rewritten)
        .then_some((canonical_end, end))
}

/// The final text of a number token. `None` if its exponent has more than 64 bits.
pub(super) fn text(token: &str) -> Option<String> {
    let double: f64 = token.parse().ok()?;
    let mut buffer = ryu_js::Buffer::new();
    let of_double = double.is_finite().then(|| buffer.format_finite(double));
    if of_double == Some(token) {
        return Some(token.into());
    }
    let exact = Decimal::parse(token)?;
    if exact.digits.is_empty() {
        return Some("0".into());
    }
    let same = of_double.filter(|text| Decimal::parse(text).as_ref() == Some(&exact));
    Some(same.map_or_else(|| exact.to_text(), String::from))
}

/// A normalised decimal number: `digits` (no zero at either end) times ten to the power of
/// `exponent`. Zero has no digits and no sign.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Decimal {
    negative: bool,
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// Reads a JSON number. `None` for anything else and for exponents that do not fit.
    pub(super) fn parse(token: &str) -> Option<Self> {
        let (mantissa, exponent) = match token.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, exponent.parse::<i64>().ok()?),
            None => (token, 0),
        };
        let (negative, mantissa) = match mantissa.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, mantissa),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all_digits = [whole, fraction].concat();
        if all_digits.is_empty() || !all_digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let significant = all_digits.trim_end_matches('0');
        let dropped = all_digits.len() - significant.len();
        let exponent = exponent
            .checked_sub(i64::try_from(fraction.len()).ok()?)?
            .checked_add(i64::try_from(dropped).ok()?)?;
        let digits = significant.trim_start_matches('0').to_owned();
        if digits.is_empty() {
            return Some(Self { negative: false, digits, exponent: 0 });
        }
        Some(Self { negative, digits, exponent })
    }

    /// Formats it as a JSON number. Two different values never get the same text, whether it comes
    /// from here or from a double, because a text has only one value.
    fn to_text(&self) -> String {
        let sign = if self.negative { "-" } else { "" };
        match self.exponent {
            0 => format!("{sign}{}", self.digits),
            exponent => format!("{sign}{}e{exponent}", self.digits),
        }
    }
}
