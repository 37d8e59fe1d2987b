//! The option `--key-header` of `oncegate init`: changes a *recipe* (a ready-made policy) so that it reads the key
//! from another header than `Idempotency-Key`.

use http::HeaderName;
use toml_edit::{DocumentMut, InlineTable, Item, Table, TableLike, value};

use super::edit::{self, set, set_with_comment};

const USUAL: &str = "Idempotency-Key";
const HEADER_KEY: &str = "builtin:header-key";

/// Parses the name of the header. The error is worded to follow the option's name.
pub fn parse_key_header(text: &str) -> Result<String, String> {
    let name = HeaderName::try_from(text)
        .or(Err("must be only the name of a header, such as X-Idempotency-Key"))?;
    match name.as_str() {
        "authorization" | "cookie" | "x-api-key" => {
            Err("must be the header of the idempotency key. A credential belongs in --caller"
                .to_owned())
        }
        _ => Ok(text.to_owned()),
    }
}

/// Makes every plugin that reads `Idempotency-Key` read `header` instead. Returns whether there is such a plugin.
pub(super) fn replace(document: &mut DocumentMut, header: &str) -> bool {
    let Some(plugins) = document.get_mut("plugin").and_then(Item::as_table_mut) else {
        return false;
    };
    let mut has_replaced = false;
    let mut header_plugins = Vec::<String>::new();
    for (name, plugin) in plugins.iter_mut() {
        let Some(plugin) = plugin.as_table_mut() else { continue };
        let component = plugin.get("component").and_then(Item::as_str);
        let reads_only_header = matches!(component, Some(HEADER_KEY | "builtin:grpc"));
        // Write out the plugin's default header, so that `replace_below` finds it.
        if component == Some(HEADER_KEY)
            && let Some(config) =
                plugin.entry("config").or_insert(value(InlineTable::new())).as_table_like_mut()
            && !config.contains_key("header")
        {
            set(config, "header", USUAL);
        }
        if !replace_below(plugin, header) {
            continue;
        }
        has_replaced = true;
        header_plugins.extend(reads_only_header.then(|| name.get().to_owned()));
        if let Some(comment) = plugin.decor().prefix().and_then(|text| text.as_str()) {
            let lower = USUAL.to_ascii_lowercase();
            let comment = comment.replace(&lower, USUAL).replace(USUAL, header);
            plugin.decor_mut().set_prefix(comment);
        }
    }
    for route in edit::routes_mut(document) {
        // Forward the key under the same header, but only if the route derives no keys. A derived key must not take
        // the place of the client's.
        let has_only_header = route.get("key").and_then(Item::as_array).is_some_and(|names| {
            names.iter().all(|name| {
                header_plugins.iter().any(|plugin_name| name.as_str() == Some(plugin_name.as_str()))
            })
        });
        if has_only_header && !route.contains_key("forward_as") {
            set_with_comment(route, "forward_as", header, "no header is added");
        }
    }
    has_replaced
}

/// Adds a plugin for the key header that an OpenAPI operation declares. The route tries it first, before
/// `Idempotency-Key`.
pub(super) fn prepend(document: &mut DocumentMut, route: &mut Table, header: &str) {
    let name = header.to_ascii_lowercase();
    if let Some(plugins) = document.get_mut("plugin").and_then(Item::as_table_mut) {
        let mut plugin = Table::new();
        set(&mut plugin, "component", HEADER_KEY);
        set(&mut plugin, "config", InlineTable::from_iter([("header", header)]));
        plugin.decor_mut().set_prefix("\n# The OpenAPI document declares this header.\n");
        plugins.entry(&name).or_insert(Item::Table(plugin));
    }
    if let Some(names) = route.get_mut("key").and_then(Item::as_array_mut) {
        names.insert(0, name);
        names.fmt();
    }
    set(route, "forward_as", header);
}

/// Replaces `header = "Idempotency-Key"` in a table and in all tables within it. Returns whether it was found.
fn replace_below(table: &mut dyn TableLike, header: &str) -> bool {
    let configured = table.get("header").and_then(Item::as_str);
    let mut has_replaced = configured.is_some_and(|name| name.eq_ignore_ascii_case(USUAL));
    if has_replaced {
        set(table, "header", header);
    }
    for (_, item) in table.iter_mut() {
        has_replaced |= item.as_table_like_mut().is_some_and(|inner| replace_below(inner, header));
    }
    has_replaced
}
