//! Applies the limits of a request head to HTTP/2, counted as if it had come over HTTP/1.1.

use http::{Request, header};

use crate::listener::refusal::{HeadLimit, HeadLimits, Refusal};

/// The bytes of an HTTP/1.1 header line besides name and value: colon, space, CR and LF.
const LINE_OVERHEAD: usize = 4;
/// The bytes that h2 adds for each header (RFC 9113, 6.5.2).
const H2_FIELD_OVERHEAD: usize = 32;
/// Browsers send each cookie as a separate header. Most keep fewer than this for one site.
const COOKIES_MAX: usize = 256;

/// h2's limit for a header list. It is generous, so that [`refusal`] decides.
pub(super) fn list_size(limits: &HeadLimits) -> u32 {
    let overhead =
        (limits.lines + COOKIES_MAX) * (H2_FIELD_OVERHEAD + header::COOKIE.as_str().len());
    u32::try_from(limits.bytes + overhead).unwrap_or(u32::MAX)
}

/// The limit that the head exceeds, if any.
pub(in crate::listener) fn refusal<B>(
    request: &Request<B>,
    limits: &HeadLimits,
) -> Option<Refusal> {
    let uri = request.uri();
    let headers = request.headers();
    let target = uri.path_and_query().map_or(0, |target| target.as_str().len());
    if target > limits.target {
        return Some(Refusal::TargetTooLong(limits.target));
    }
    // HTTP/1.1 has all cookies in one line (RFC 9113, 8.2.3).
    let extra_cookies = headers.get_all(header::COOKIE).iter().count().saturating_sub(1);
    if headers.len() - extra_cookies > limits.lines {
        return Some(Refusal::HeadTooLarge(HeadLimit::Lines(limits.lines)));
    }
    let line = |name: &str, value: usize| name.len() + value + LINE_OVERHEAD;
    let host = uri.authority().map_or(0, |host| line("host", host.as_str().len()));
    let lines: usize = headers.iter().map(|(name, value)| line(name.as_str(), value.len())).sum();
    let lines = lines - extra_cookies * (line("cookie", 0) - "; ".len());
    let request_line = request.method().as_str().len() + target + "  HTTP/1.1\r\n".len();
    let bytes = request_line + host + lines + "\r\n".len();
    (bytes > limits.bytes).then_some(Refusal::HeadTooLarge(HeadLimit::Bytes(limits.bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: HeadLimits = HeadLimits { target: 20, lines: 8, bytes: 400 };

    fn refused(target: &str, lines: &[(&str, &str)]) -> Option<Refusal> {
        let mut request = Request::post(format!("https://a.example{target}"));
        for (name, value) in lines {
            request = request.header(*name, *value);
        }
        refusal(&request.body(()).expect("a request"), &LIMITS)
    }

    #[test]
    fn split_cookies_count_as_one_header_line() {
        let cookies = |count| vec![("cookie", "a=1"); count];
        assert_eq!(refused("/", &cookies(60)), None);
        let with = |lines| [cookies(30), vec![("x", "1"); lines]].concat();
        assert_eq!(refused("/", &with(7)), None);
        let too_many = Some(Refusal::HeadTooLarge(HeadLimit::Lines(8)));
        assert_eq!(refused("/", &with(8)), too_many);
    }

    #[test]
    fn each_limit_holds_at_its_edge_and_not_one_past_it() {
        assert_eq!(refused("/3456789012345678901", &[]), None);
        let too_long = Some(Refusal::TargetTooLong(20));
        assert_eq!(refused("/34567890123456789012", &[]), too_long);
        // The same head in HTTP/1.1.
        let head = |value: &str| {
            format!("POST / HTTP/1.1\r\nhost: a.example\r\ncookie: b=1; c=2\r\nx: {value}\r\n\r\n")
        };
        let spare = 400 - head("").len();
        let sent = |length: usize| {
            let value = "v".repeat(length);
            refused("/", &[("cookie", "b=1"), ("cookie", "c=2"), ("x", &value)])
        };
        assert_eq!(sent(spare), None);
        assert_eq!(sent(spare + 1), Some(Refusal::HeadTooLarge(HeadLimit::Bytes(400))));
    }
}
