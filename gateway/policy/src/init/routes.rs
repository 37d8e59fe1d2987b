//! Writes the upstreams, plugins and routes for `oncegate init`.
//!
//! They come from *recipes*, the ready-made policies in `policies/recipes`. Each chosen recipe is fitted to the
//! operator's answers (`fit`), and the results are joined into one text (`join`).

use std::collections::HashMap;

use oncegate_config::format::quoted;
use toml_edit::{Array, ArrayOfTables, DocumentMut, Item, Table};

use super::answers::Part;
use super::authenticator;
use super::edit::{self, set, set_with_comment};
use super::operations::{Write, distinct};
use super::receipts;
use super::recipe::Recipe;
use super::setup::Setup;
use super::{caller, key_header};
use crate::definitions::endpoint::Endpoint;
use crate::loading::quick::PRIVATE_NETWORKS;

/// The name of the upstream in every recipe.
const UPSTREAM: &str = "app";
/// The operation of a recipe's last route, which takes all other requests.
const EVERYTHING_ELSE: &str = "everything-else";
/// The senders of the recipe `webhooks` that retry for less than a day, which an outage of the store may outlast.
const GIVE_UP_SOON: [&str; 2] = ["shopify", "slack"];

/// The joined recipes, which become part of one policy.
#[derive(Default)]
pub(super) struct Joined {
    /// What the recipes set in `[listener]`.
    pub(super) listener: Table,
    /// The TOML text of all their other tables.
    pub(super) text: String,
    /// Whether a route stores `Set-Cookie`, so that records must be encrypted.
    pub(super) stores_cookies: bool,
}

/// Which of the operator's answers have had an effect on a recipe.
#[derive(Default)]
struct Used {
    key_header: bool,
    /// Whether a route has the authenticator as its scope.
    user: bool,
}

impl Used {
    /// Refuses an answer that had no effect. It would let the operator believe in a protection that is not there.
    fn check(&self, setup: &Setup) -> Result<(), &'static str> {
        let jwt = setup.caller.as_ref().filter(|caller| caller.is_jwt);
        if setup.key_header.is_some() && !self.key_header {
            Err("--key-header: needs a recipe that reads Idempotency-Key, such as json")
        } else if jwt.is_some() && !self.user {
            Err(
                "--caller: `jwt` needs an issuer, and a recipe whose callers send tokens, such as json",
            )
        } else if setup.caller.as_ref().is_some_and(|caller| !caller.further.is_empty())
            && !self.user
        {
            Err(
                "--caller: must have at most one header and one cookie, unless it has `jwt` or you add --userinfo",
            )
        } else if setup.user_check.is_some() && !self.user {
            Err(
                "--userinfo: has no effect here, so leave it out. It needs a recipe with callers, and with a cookie one whose clients send keys, such as json",
            )
        } else {
            Ok(())
        }
    }
}

/// Fits each recipe to the answers, and concatenates them. The result ends with one route for all other requests,
/// unless a recipe's route already takes them.
pub(super) fn join(parts: &[Part], setup: &Setup) -> Result<Joined, String> {
    let mut joined = Joined::default();
    let mut first_upstream = None;
    let mut last_route = None;
    let mut takes_all = false;
    let mut used = Used::default();
    for part in parts {
        let (recipe, mut document) = fit(part, setup)?;
        super::neighbours::fit(&mut document, part, parts);
        used.key_header |= setup
            .key_header
            .as_deref()
            .is_some_and(|name| key_header::replace(&mut document, name));
        used.user |= edit::routes(&document).any(|route| caller::has_scope(route, "auth"));
        if let Some(Item::Table(listener)) = document.remove("listener") {
            joined.listener.extend(listener);
        }
        // A policy can have only one catch-all route. The first recipe's is kept for the end.
        if let Some(routes) = document.get_mut("route").and_then(Item::as_array_of_tables_mut) {
            let is_last = |route: &Table| {
                route.get("operation").and_then(Item::as_str) == Some(EVERYTHING_ELSE)
            };
            last_route = last_route.or(routes.iter().find(|route| is_last(route)).cloned());
            routes.retain(|route| !is_last(route));
        }
        let upstream = upstream_settings(&document);
        match &first_upstream {
            None => first_upstream = Some(upstream),
            Some(first) if *first == upstream => drop(document.remove("upstream")),
            // This recipe has other upstream settings, such as a longer timeout. It gets an upstream of its own, so
            // that the routes of other recipes are not affected.
            Some(_) => rename_upstream(&mut document, part.recipe.name),
        }
        takes_all |= edit::routes(&document).any(edit::takes_all);
        joined.stores_cookies |= edit::routes(&document).any(caller::keeps_cookies);
        joined.text += &format!("\n{}{document}", recipe.introduction());
    }
    match last_route {
        _ if takes_all => {}
        Some(route) => {
            joined.text += &edit::text_of("route", ArrayOfTables::from_iter([route]).into());
        }
        None => {
            joined.text += &format!(
                "\n# All other requests pass unchanged.\n[[route]]\noperation = {}\n\
                 match = {{ path = {} }}\nupstream = {}\n",
                quoted(EVERYTHING_ELSE),
                quoted(edit::EVERY_PATH),
                quoted(UPSTREAM)
            );
        }
    }
    used.check(setup)?;
    if let Some((check, caller)) = setup.user_check.as_ref().zip(setup.caller.as_ref()) {
        joined.text += &authenticator::text(check, &setup.tenant, caller, UPSTREAM);
    }
    Ok(joined)
}

/// Applies the answers to one recipe. Also returns the recipe that was used, because `webhooks` is replaced by the
/// sender's own recipe if there is one.
fn fit(part: &Part, setup: &Setup) -> Result<(&'static Recipe, DocumentMut), String> {
    let is_webhooks = part.recipe.name == "webhooks";
    let sender_recipe =
        Recipe::named(&format!("webhooks-{}", setup.sender)).filter(|_| is_webhooks);
    let recipe = sender_recipe.unwrap_or(part.recipe);
    let mut document = recipe.document()?;
    if recipe.name == "receipts" {
        receipts::cover_every_path(&mut document);
    }
    if is_webhooks {
        set_style(&mut document, setup.sender);
    }
    if is_webhooks && GIVE_UP_SOON.contains(&setup.sender) {
        for route in edit::routes_mut(&mut document).filter(|route| edit::is_guarded(route)) {
            let comment = "this sender soon stops retrying, so a refusal could lose the event";
            set_with_comment(route, "on_store_error", "forward", comment);
        }
    }
    set_endpoint(&mut document, &setup.upstream);
    if let Some(caller) = &setup.caller {
        for route in edit::routes_mut(&mut document) {
            match &setup.user_check {
                Some(_) => caller::put_user(caller, route)?,
                None => caller::put(caller, route),
            }
        }
    }
    match &setup.operations {
        Some(operations) => {
            watch_operations(&mut document, operations, &setup.declared_key_headers)
        }
        None => move_routes(&mut document, &recipe.base_path()?, &part.path),
    }
    if recipe.name == "json" {
        receipts::add_routes(&mut document, &setup.receipts);
    }
    Ok((recipe, document))
}

/// Sets `style`, the sender of the webhooks, in every plugin that has this setting.
fn set_style(document: &mut DocumentMut, sender: &str) {
    let Some(plugins) = document.get_mut("plugin").and_then(Item::as_table_mut) else { return };
    for (_, plugin) in plugins.iter_mut() {
        let config = plugin.as_table_like_mut().and_then(|plugin| plugin.get_mut("config"));
        let config = config.and_then(Item::as_table_like_mut);
        if let Some(config) = config.filter(|config| config.contains_key("style")) {
            set(config, "style", sender);
        }
    }
}

fn set_endpoint(document: &mut DocumentMut, endpoint: &Endpoint) {
    let upstreams = document.get_mut("upstream").and_then(Item::as_table_mut);
    let Some(upstream) = upstreams.and_then(|tables| tables.get_mut(UPSTREAM)?.as_table_mut())
    else {
        return;
    };
    set(upstream, "endpoints", Array::from_iter([endpoint.to_string()]));
    if endpoint.has_private_name() {
        let networks: Array = PRIVATE_NETWORKS.iter().copied().collect();
        set_with_comment(upstream, "allow_addresses", networks, "the name is private");
    }
}

/// The settings of the recipe's upstream, without comments.
fn upstream_settings(document: &DocumentMut) -> String {
    let mut upstreams =
        document.get("upstream").and_then(Item::as_table).cloned().unwrap_or_default();
    edit::remove_comments(&mut upstreams);
    edit::text_of("upstream", upstreams.into())
}

fn rename_upstream(document: &mut DocumentMut, name: &str) {
    if let Some(upstreams) = document.get_mut("upstream").and_then(Item::as_table_mut)
        && let Some(upstream) = upstreams.remove(UPSTREAM)
    {
        upstreams.insert(name, upstream);
    }
    edit::routes_mut(document).for_each(|route| set(route, "upstream", name));
}

/// Replaces `base` by `to` at the beginning of the paths.
fn move_routes(document: &mut DocumentMut, base: &str, to: &str) {
    for route in edit::routes_mut(document) {
        // Every path begins with an empty base. Then only guarded routes move, because an unguarded one is for a
        // page that must stay where it is.
        if base.is_empty() && !edit::is_guarded(route) {
            continue;
        }
        let path = match edit::path(route).strip_prefix(base) {
            Some("") => to.to_owned(),
            Some("/") if base.is_empty() => to.to_owned(),
            Some(rest) if rest.starts_with('/') => format!("{}{rest}", to.trim_end_matches('/')),
            Some(_) | None => continue,
        };
        if path != edit::path(route) {
            edit::set_path(route, &path);
        }
    }
}

/// Replaces the recipe's routes by one route for each OpenAPI operation. Each is a copy of the first guarded route,
/// in shadow mode, which only observes requests.
fn watch_operations(
    document: &mut DocumentMut,
    operations: &[Write],
    key_headers: &HashMap<String, String>,
) {
    let Some(mut template) = edit::routes(document).find(|route| edit::is_guarded(route)).cloned()
    else {
        return;
    };
    template.decor_mut().set_prefix(
        "\n# These routes only observe (shadow mode). When `oncegate shadow report` approves one, \
         remove its `mode` line.\n",
    );
    set(&mut template, "mode", "shadow");
    let mut routes = ArrayOfTables::new();
    for (name, operation) in distinct(operations) {
        let mut route = template.clone();
        set(&mut route, "operation", name);
        edit::set_path(&mut route, operation.path.as_str());
        edit::set_method(&mut route, &operation.method);
        if let Some(header) = key_headers.get(&operation.name) {
            key_header::prepend(document, &mut route, header);
        }
        routes.push(route);
        // Only the first copy keeps the comments.
        edit::remove_comments(&mut template);
    }
    document.insert("route", routes.into());
}
