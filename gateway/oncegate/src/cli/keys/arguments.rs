//! Parses the arguments that several commands of `oncegate keys` share: values from standard input,
//! identities of records, and times.

use std::io::{BufRead as _, IsTerminal as _, Read as _};
use std::time::{Duration, SystemTime};

use crate::cli::failure::Failure;

/// More than any header that a gateway accepts.
const STDIN_LINE_BYTES_MAX: u64 = 128 << 10;

/// Returns the arguments, with the next line of standard input for each `-`. That keeps secrets out of the
/// command line, which other users of the machine can see. Further input is refused, because it would seem
/// to have been used.
pub(super) fn arguments_or_stdin<const N: usize>(
    arguments: [Option<&str>; N],
) -> Result<[Option<String>; N], Failure> {
    let invalid = |rule: String| Failure::Invalid(format!("standard input: {rule}"));
    let mut values = arguments.map(|argument| argument.map(str::to_owned));
    let mut input = std::io::stdin().lock();
    let mut lines = 0;
    for value in values.iter_mut().flatten().filter(|value| value.as_str() == "-") {
        let mut line = String::new();
        let read = input.by_ref().take(STDIN_LINE_BYTES_MAX + 1).read_line(&mut line);
        if !read.is_ok_and(|bytes| bytes as u64 <= STDIN_LINE_BYTES_MAX) {
            let rule = format!("must be a line of UTF-8 with at most {STDIN_LINE_BYTES_MAX} bytes");
            return Err(invalid(rule));
        }
        *value = line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned();
        lines += 1;
    }
    // On a terminal this check is skipped: it would wait for the end of input, and the user would not know
    // why.
    if lines > 0 && !input.is_terminal() {
        let mut rest = Vec::new();
        input.take(STDIN_LINE_BYTES_MAX).read_to_end(&mut rest)?;
        if !rest.trim_ascii().is_empty() || rest.len() as u64 == STDIN_LINE_BYTES_MAX {
            return Err(invalid(format!(
                "must end after line {lines}. Nothing was done. Run the command once for each value"
            )));
        }
    }
    Ok(values)
}

/// Validates an identity before it becomes part of a URL path.
pub(super) fn check_identity(text: &str) -> Result<(), Failure> {
    match oncegate_core::unhex(text).is_some_and(|bytes| bytes.len() == 32) {
        true => Ok(()),
        false => Err(Failure::Invalid("IDENTITY: must be 64 hexadecimal digits".to_owned())),
    }
}

/// Parses a time with its zone, or a duration that means "so long ago". A time without a zone is refused,
/// because a wrong guess would move a range by hours.
pub(super) fn parse_time(text: &str) -> Result<SystemTime, String> {
    let text = text.trim();
    let time = match parse_ago(text) {
        Some(ago) => SystemTime::now().checked_sub(ago),
        None => parse_zoned(&text.to_ascii_uppercase()),
    };
    const YEAR_10000: Duration = Duration::from_secs(253_402_300_800);
    let is_valid = |time: &SystemTime| {
        time.duration_since(SystemTime::UNIX_EPOCH).is_ok_and(|since| since < YEAR_10000)
    };
    time.filter(is_valid).ok_or_else(|| {
        "must be a time with its zone, such as 2027-01-31T04:00:00Z or 2027-01-31T05:00+01:00, or \
         how long ago, such as 90m"
            .to_owned()
    })
}

/// Parses only a time with its zone, which means the same whenever the command is run.
pub(super) fn parse_absolute_time(text: &str) -> Result<SystemTime, String> {
    const RULE: &str = "must be a time with its zone";
    match (parse_time(text), parse_ago(text.trim())) {
        (Ok(time), None) => Ok(time),
        (Ok(time), Some(_)) => Err(format!(
            "{RULE}, because a duration means a later time in each run. Now it means {}",
            format_time(time)
        )),
        (Err(_), _) => {
            Err(format!("{RULE}, such as 2027-01-31T04:00:00Z or 2027-01-31T05:00+01:00"))
        }
    }
}

fn parse_ago(text: &str) -> Option<Duration> {
    humantime::parse_duration(text.strip_suffix("ago").unwrap_or(text).trim_end()).ok()
}

/// Parses a time such as `2027-01-31T05:00+01:00`. Seconds are optional. The zone is `Z`, `UTC` or an
/// offset.
fn parse_zoned(text: &str) -> Option<SystemTime> {
    let (date, rest) = text.split_once(['T', ' '])?;
    let (clock, zone) = rest.split_at(rest.find(['Z', 'U', '+', '-'])?);
    let clock = clock.trim_end();
    let seconds = if clock.len() == "04:00".len() { ":00" } else { "" };
    let local = humantime::parse_rfc3339(&format!("{date}T{clock}{seconds}Z")).ok()?;
    if matches!(zone, "Z" | "UTC") {
        return Some(local);
    }
    let digits = zone.strip_prefix(['+', '-'])?.replacen(':', "", 1);
    if !matches!(digits.len(), 2 | 4) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = format!("{digits:0<4}").parse().ok()?;
    let hours = number / 100;
    let minutes = number % 100;
    let offset =
        (hours < 24 && minutes < 60).then(|| Duration::from_secs(hours * 3600 + minutes * 60))?;
    if zone.starts_with('+') { local.checked_sub(offset) } else { local.checked_add(offset) }
}

/// RFC 3339 in UTC, as the admin API writes it.
pub(super) fn format_time(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time.max(SystemTime::UNIX_EPOCH)).to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_time_needs_its_zone_in_any_usual_spelling() {
        for text in [
            "2027-01-31T04:00:00Z",
            "2027-01-31t04:00z",
            "2027-01-31 04:00:00.000 UTC",
            "2027-01-31 05:00:00+01",
            "2027-01-31T09:30+0530",
            "2027-01-30T23:00:00-05:00",
        ] {
            let time = parse_time(text).map(format_time);
            assert_eq!(time.as_deref(), Ok("2027-01-31T04:00:00.000Z"), "{text}");
        }
        for text in ["2027-01-31T04:00:00", "2027-01-31", "2027-01-31T04:00+25", "90", "100years"] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_duration_means_so_long_ago() {
        for text in ["90m", "1h 30m ago"] {
            let ago = parse_time(text).expect("a time").elapsed().expect("in the past");
            assert_eq!(ago.as_secs() / 600, 9, "{text}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_a_time_that_is_accepted_can_be_written(
            text in "(1970|2027|9999)-(01|12)-(01|31)[T é][0-2][0-9]:[0-6]0(:60)?[-+Z][0-9:é]{0,5}|\\PC*",
        ) {
            if let Ok(time) = parse_time(&text) {
                prop_assert!(parse_time(&format_time(time)).is_ok());
            }
        }
    }
}
