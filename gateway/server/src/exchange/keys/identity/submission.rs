//! Tells the submission of an HTML form from a request that a page's script makes. A route with `only_forms`
//! derives keys only for the former.
//!
//! A script may repeat a call on purpose, as in "star, unstar, star". A derived key would drop the
//! third call.

use http::header::{ACCEPT, CONTENT_TYPE, ORIGIN, UPGRADE_INSECURE_REQUESTS, USER_AGENT};
use http::{HeaderMap, HeaderName};

const FORM_TYPES: [&str; 2] = ["application/x-www-form-urlencoded", "multipart/form-data"];

/// The headers that htmx, jQuery, Next.js and Turbo add to their requests.
const SCRIPT_HEADERS: [&str; 4] =
    ["hx-request", "x-requested-with", "next-action", "x-turbo-request-id"];

/// Whether the body is a form, and no header says that a script has sent it.
pub(super) fn is_form_submission(headers: &HeaderMap) -> bool {
    let media_type = text(headers, &CONTENT_TYPE).split(';').next().unwrap_or_default().trim();
    let is_navigation = match headers.get("sec-fetch-mode") {
        // Android's WebView sends `X-Requested-With` with every request, so this header wins.
        Some(mode) => mode == "navigate",
        // Browsers send that header only over HTTPS and to localhost.
        None => !is_of_script(headers),
    };
    is_navigation && FORM_TYPES.iter().any(|form| form.eq_ignore_ascii_case(media_type))
}

/// Whether a library has marked the request, or a browser sends it without the headers of a navigation. A
/// program such as `curl` is no script of a page.
fn is_of_script(headers: &HeaderMap) -> bool {
    let is_browser =
        headers.contains_key(ORIGIN) && text(headers, &USER_AGENT).starts_with("Mozilla/");
    // By the Fetch standard, `Accept` has both of these types in a navigation, and only the second for a script.
    let asks_for_page =
        ["application/xhtml+xml", "*/*"].iter().all(|kind| text(headers, &ACCEPT).contains(kind));
    SCRIPT_HEADERS.iter().any(|name| headers.contains_key(*name))
        || (is_browser && !asks_for_page && !headers.contains_key(UPGRADE_INSECURE_REQUESTS))
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
