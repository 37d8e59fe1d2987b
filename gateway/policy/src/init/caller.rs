//! Applies the option `--caller` of `oncegate init` to a route of a *recipe*, which is a ready-made policy.
//!
//! The option says which header or cookie identifies a caller. That becomes the route's `scope`, which keeps the
//! keys of different callers apart. The settings that depend on the scope are adjusted with it.

use toml_edit::{Array, InlineTable, Item, Table};

use super::answers::Caller;
use super::authenticator;
use super::edit::{set, set_with_comment};

/// Replaces the route's scope by the caller's header and cookie. A route whose scope has neither a header nor a
/// cookie stays unchanged, because its scope does not name a caller.
pub(super) fn put(caller: &Caller, route: &mut Table) {
    let had_header = has_scope(route, "header");
    let had_cookie = has_scope(route, "cookie");
    if !had_header && !had_cookie {
        return;
    }
    let cookie = caller.cookie.as_deref();
    // The recipe's `scope_fallback` is only right for the recipe's own header, without a cookie.
    let recipe_header = route.get("scope").and_then(|scope| scope.get("header")?.as_str());
    let is_recipe_header = recipe_header
        .zip(caller.header.as_deref())
        .is_some_and(|(in_recipe, given)| in_recipe.eq_ignore_ascii_case(given));
    if !is_recipe_header || cookie.is_some() {
        route.remove("scope_fallback");
    }
    // A recipe with only a cookie guards browsers, so it gets the header only if no cookie is given. A program that
    // sends the same form twice may do so on purpose.
    let header = caller.header.as_deref().filter(|_| had_header || cookie.is_none());
    let fields = [("header", header), ("cookie", cookie)];
    let scope: InlineTable =
        fields.into_iter().filter_map(|(key, name)| Some((key, name?))).collect();
    match scope.is_empty() {
        true => {
            set_with_comment(route, "scope", "shared", "all callers share their keys and responses")
        }
        false => set(route, "scope", scope),
    }

    if !header.is_some_and(|name| name.eq_ignore_ascii_case("authorization")) {
        route.remove("stable_scope");
    } else if !route.contains_key("stable_scope") {
        let comment =
            "a retry has the same token; if tokens are refreshed, see `init --caller jwt`";
        set_with_comment(route, "stable_scope", true, comment);
    }

    // With a cookie, `missing_key` also covers a request without a caller.
    let passes_without_key = route.get("missing_key").and_then(Item::as_str) == Some("forward");
    match (header, cookie) {
        (None, None) => drop(route.remove("missing_scope")),
        (_, Some(_)) if passes_without_key => drop(route.remove("missing_scope")),
        (Some(_), None) if had_cookie && passes_without_key => {
            let comment = "a request without a caller passes, such as a sign-in";
            set_with_comment(route, "missing_scope", "forward", comment);
        }
        (Some(_) | None, Some(_)) | (Some(_), None) => {}
    }

    // `only_consecutive` needs callers: with a shared scope, a write by anybody else would end the protection
    // against a double click.
    if header.is_none() && cookie.is_none() {
        route.remove("only_consecutive");
    }

    // Without a cookie in the scope, a stored cookie could reach another browser.
    if cookie.is_none() && keeps_cookies(route) {
        route.remove("replay_keep");
    }
}

/// As [`put`], but makes the authenticator the scope, so that a key belongs to the user and not to a credential.
/// Routes for which that does not work get the scope from `put`.
pub(super) fn put_user(caller: &Caller, route: &mut Table) -> Result<(), String> {
    let had_header = has_scope(route, "header");
    let had_cookie = has_scope(route, "cookie");
    let is_for_forms = had_cookie && !had_header;
    if is_for_forms && caller.cookie.is_none() {
        return Err(
            "--caller: forms have no token, so add their cookie, as in `jwt,cookie:csrftoken`"
                .to_owned(),
        );
    }
    // A route with `only_consecutive` derives keys, so a sign-in has a key too. The authenticator would refuse that
    // request, because it has only the cookies of a visitor.
    let would_lock_out =
        caller.cookie.is_some() && !caller.is_jwt && route.contains_key("only_consecutive");
    if !had_header || would_lock_out {
        put(caller, route);
        return Ok(());
    }
    let scope = InlineTable::from_iter([("auth", authenticator::NAME)]);
    set_with_comment(route, "scope", scope, "whose key it is");
    let comment = "a sign-in passes, and so does a refresh without a key";
    set_with_comment(route, "missing_scope", "forward", comment);
    route.remove("stable_scope");
    let cookie = caller.cookie.iter().map(|name| format!("cookie:{name}"));
    let mut credentials: Vec<String> = caller.header.iter().cloned().chain(cookie).collect();
    // The recipe's own fallback stays, such as the header in which some SDKs send an API key.
    let recipe_fallback = route.get("scope_fallback").and_then(Item::as_str).map(str::to_owned);
    for name in caller.further.iter().cloned().chain(recipe_fallback) {
        let is_same = |other: &String| match name.starts_with("cookie:") {
            true => *other == name,
            false => other.eq_ignore_ascii_case(&name),
        };
        if !credentials.iter().any(is_same) {
            credentials.push(name);
        }
    }
    let comment = "an API key or a guest is its own caller";
    set_with_comment(route, "scope_fallback", Array::from_iter(credentials), comment);
    // One user may have several browsers, each with its own session. So a stored cookie must not be replayed.
    if keeps_cookies(route) {
        route.remove("replay_keep");
    }
    Ok(())
}

/// Whether the route's scope has this field.
pub(super) fn has_scope(route: &Table, field: &str) -> bool {
    route.get("scope").is_some_and(|scope| scope.get(field).is_some())
}

/// Whether the route stores `Set-Cookie`, so that its records must be encrypted.
pub(super) fn keeps_cookies(route: &Table) -> bool {
    let kept_headers = route.get("replay_keep").and_then(Item::as_array).into_iter().flatten();
    kept_headers
        .filter_map(|name| name.as_str())
        .any(|name| name.eq_ignore_ascii_case("set-cookie"))
}
