//! Recognises path patterns in the syntax of other routers, and translates them: `/payments/:id` becomes
//! `/payments/{id}`.
//!
//! `/payments/:id` is a valid literal path for the gateway, so such a route would silently miss the requests that
//! it was meant for. The translation lets a message suggest the right pattern.

/// The pattern in the gateway's syntax; `None` if `text` has no foreign syntax. The result may be invalid.
pub(crate) fn translate(text: &str) -> Option<String> {
    // Remove the modifiers of an nginx `location`, the anchors of a regular expression, and Rails' `(.:format)`.
    let path = text.trim_start_matches(['~', '*', '^', '=', ' ']);
    let path = match path.strip_suffix('$') {
        Some(rest) if !rest.ends_with('/') || text.contains('^') => rest,
        Some(_) | None => path,
    };
    // `[^/]` is replaced, because its slash would split the segment.
    let path = path.strip_suffix("(.:format)").unwrap_or(path).replace("[^/]", r"\w");
    let path = if text == "*" { text } else { path.strip_prefix('/').unwrap_or(&path) };
    let mut translated = String::new();
    let mut names = Vec::new();
    let mut segments = path.split('/').enumerate().peekable();
    while let Some((position, segment)) = segments.next() {
        translated.push('/');
        if !is_placeholder(segment) {
            translated.push_str(segment);
            continue;
        }
        let is_rest = segments.peek().is_none() && takes_slashes(segment);
        let mut name = name_in(segment).unwrap_or(if is_rest { "rest" } else { "id" }).to_owned();
        if names.contains(&name) {
            name = format!("{name}{position}");
        }
        translated.push_str(&format!("{{{}{name}}}", if is_rest { "*" } else { "" }));
        names.push(name);
    }
    (translated != text).then_some(translated)
}

/// Whether a segment is a parameter or wildcard in some router, such as `<id>`, `{id}`, `*`, `\d+`, `[id]` or
/// `:id`.
fn is_placeholder(segment: &str) -> bool {
    segment.contains(['<', '{', '*', '\\'])
        || segment.starts_with('[')
        || segment.starts_with("(.")
        || segment.starts_with("([")
        || after_colon(segment).is_some()
}

/// Whether a placeholder matches several segments, such as `*`, `[...slug]` or `<path:name>`.
fn takes_slashes(segment: &str) -> bool {
    !segment.contains('\\')
        && ["*", "...", ".+", "<path:", ":path}"].iter().any(|sign| segment.contains(sign))
}

/// The name in `:id` or `file.:format`. A colon after a letter is text, as in `things:batch`.
fn after_colon(segment: &str) -> Option<&str> {
    let (before, after) = segment.split_once(':')?;
    word(after).filter(|_| before.is_empty() || before.ends_with(['.', '-', '(']))
}

/// The name of a placeholder's parameter, such as `id` in `<int:id>`.
fn name_in(segment: &str) -> Option<&str> {
    match (segment.split_once('<'), segment.split_once('{')) {
        (Some((_, inner)), _) => word(inner.split('>').next()?.rsplit(':').next()?),
        (None, Some((_, inner))) => word(inner.trim_start_matches('*')),
        (None, None) if segment.starts_with('*') || segment.ends_with(']') => {
            word(segment.trim_start_matches(['*', '[']).trim_start_matches("..."))
        }
        (None, None) => after_colon(segment),
    }
}

/// The name with which `text` begins.
fn word(text: &str) -> Option<&str> {
    let word = text
        .split(|character: char| !character.is_ascii_alphanumeric() && character != '_')
        .next()?;
    word.starts_with(|character: char| !character.is_ascii_digit()).then_some(word)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_patterns_of_other_routers_are_translated() {
        for (foreign, ours) in [
            ("/v1/payments/:id/capture", "/v1/payments/{id}/capture"),
            ("/a/:id/b/:id?", "/a/{id}/b/{id3}"),
            ("/photos/:id(.:format)", "/photos/{id}"),
            ("/photos(.:format)", "/photos"),
            ("/files/*path", "/files/{*path}"),
            ("/files/:path*", "/files/{*path}"),
            ("/users/<id>", "/users/{id}"),
            ("users/<int:pk>/", "/users/{pk}/"),
            ("/files/<path:name>", "/files/{*name}"),
            (r"^users/(?P<pk>[0-9]+)/$", "/users/{pk}/"),
            ("/api/*", "/api/{*rest}"),
            ("/api/**", "/api/{*rest}"),
            ("*", "/{*rest}"),
            ("/api/*/pay", "/api/{id}/pay"),
            (r"~ ^/api/[^/]+/\d+/.*$", "/api/{id}/{id2}/{*rest}"),
            ("= /pay", "/pay"),
            ("/pay$", "/pay"),
            ("/a/{id:int}/{rest:path}", "/a/{id}/{*rest}"),
            ("/a/[id]/[...slug]", "/a/{id}/{*slug}"),
        ] {
            assert_eq!(translate(foreign).as_deref(), Some(ours), "{foreign}");
        }
    }

    #[test]
    fn real_paths_are_left_alone() {
        let paths = "/ /api/ /v1/things:batch /users/@me /odata/$batch /Items(1)/$ /a/:8080 /~me \
                     /arn:aws:s3:::b /a/{id}/{*rest}";
        for path in paths.split(' ') {
            assert_eq!(translate(path), None, "{path}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_a_translation_is_an_absolute_path(text in r"[/:<>{}*\[\]\\^$.(a1é ]{0,16}") {
            prop_assert!(translate(&text).is_none_or(|path| path.starts_with('/')));
        }
    }
}
