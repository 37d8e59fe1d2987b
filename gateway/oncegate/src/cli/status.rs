//! `oncegate status`, `reload` and `drain`: show a running gateway and its fleet, reload its policies, and
//! stop it as SIGTERM does, where no signal can be sent.

use std::collections::HashSet;
use std::io::Write;

use clap::Args;
use http::Method;
use serde_json::{Value, json};

use super::admin_client::{AdminClient, list, operator_name, text};
use super::failure::Failure;

#[derive(Args)]
pub(super) struct AuditedCall {
    #[command(flatten)]
    admin: AdminClient,
    /// Who wants it, for the audit log. Your login name unless given.
    #[arg(long)]
    by: Option<String>,
}

impl AuditedCall {
    async fn post(&self, path: &str) -> Result<Value, Failure> {
        let request = json!({ "by": operator_name(self.by.clone())? });
        self.admin.call(Method::POST, path, Some(request)).await
    }
}

pub(super) async fn show(admin: AdminClient) -> Result<(), Failure> {
    let mut response = admin.call(Method::GET, "/status", None).await?;
    match (admin.call(Method::GET, "/fleet", None).await, response.as_object_mut()) {
        (Ok(fleet), Some(members)) => drop(members.insert("fleet".to_owned(), fleet)),
        // Version 0.2.0 answers 404.
        (Ok(_), None) | (Err(Failure::UnexpectedState(_)), _) => {}
        (Err(failure), _) => return Err(failure),
    }
    // The rest of the status matters most when the store fails. Version 0.2.0 has no totals.
    if response["store"]["ready"] == true
        && let Ok(unknown) = admin.call(Method::GET, "/unknown", None).await
        && let Some(members) = response.as_object_mut()
    {
        members.insert("unknown".to_owned(), unknown);
    }
    admin.print(&response, |out| print(out, &response))
}

pub(super) async fn reload(call: AuditedCall) -> Result<(), Failure> {
    let response = call.post("/reload").await?;
    call.admin.print(&response, |out| print_reload(out, &response, &[]))
}

pub(super) async fn drain(call: AuditedCall) -> Result<(), Failure> {
    let response = call.post("/drain").await?;
    call.admin.print(&response, |out| writeln!(out, "draining"))
}

fn print(out: &mut dyn Write, status: &Value) -> std::io::Result<()> {
    writeln!(out, "version      {}", text(&status["version"]))?;
    // Older gateways do not send `process`.
    if let process @ Value::Object(_) = &status["process"] {
        writeln!(out, "process      {}, since {}", text(&process["id"]), text(&process["since"]))?;
    }
    let store = &status["store"];
    match store["ready"] == true {
        true => writeln!(out, "store        ready")?,
        false => writeln!(out, "store        not ready: {}", text(&store["problem"]))?,
    }
    if let url @ Value::String(_) = &store["url"] {
        writeln!(out, "             {}", text(url))?;
    }
    if let found @ Value::String(_) = &store["at_start"] {
        writeln!(out, "             at this gateway's start it was {}", text(found))?;
    }
    for warning in list(&store["warnings"]) {
        writeln!(out, "             {}", text(warning))?;
    }
    for warning in list(&status["warnings"]) {
        writeln!(out, "warning      {}", text(warning))?;
    }
    for warning in list(&status["route_warnings"]) {
        writeln!(
            out,
            "warning      {}: {}",
            text(&warning["operation"]),
            text(&warning["detail"])
        )?;
    }
    if status["draining"] == true {
        writeln!(out, "draining     yes")?;
    }
    writeln!(out, "executing    {}", text(&status["reservations_held"]))?;
    print_unknown(out, &status["unknown"])?;
    let (number, since) = (text(&status["generation"]), text(&status["since"]));
    writeln!(out, "policies     generation {number}, since {since}")?;
    if !status["last_reload"].is_null() {
        print_reload(out, &status["last_reload"], list(&status["route_warnings"]))?;
    }
    print_fleet(out, &status["fleet"])?;
    for route in list(&status["routes"]) {
        let mode = if route["guarded"] == true { text(&route["mode"]) } else { "open".to_owned() };
        let level = match route["level"].as_str() {
            Some("exactly-once") => ", exactly once",
            Some("fallen-back") => ", fallen back to at most once",
            Some(_) | None => "",
        };
        writeln!(
            out,
            "route        {:<7} {} ({}) to {}{level}",
            mode,
            text(&route["operation"]),
            text(&route["match"]),
            text(&route["upstream"])
        )?;
    }
    for plugin in list(&status["plugins"]) {
        writeln!(out, "plugin       {} {}", text(&plugin["name"]), text(&plugin["sha256"]))?;
    }
    Ok(())
}

fn print_unknown(out: &mut dyn Write, unknown: &Value) -> std::io::Result<()> {
    let Some(total) = unknown["total"].as_u64() else {
        return writeln!(out, "unknown      cannot be counted");
    };
    let so_far = if unknown["complete"] == true { "" } else { " so far" };
    let advice = if total > 0 { "; see `oncegate keys unknown`" } else { "" };
    writeln!(out, "unknown      {total}{so_far}{advice}")
}

fn print_fleet(out: &mut dyn Write, fleet: &Value) -> std::io::Result<()> {
    // These texts come from other machines.
    let text = |value: &Value| text(value).replace(char::is_control, "\u{fffd}");
    let gateways = list(&fleet["gateways"]);
    let width =
        gateways.iter().map(|one| text(&one["name"]).chars().count()).max().unwrap_or_default();
    for gateway in gateways {
        let [state, name, version, policy, since, seen] =
            ["state", "name", "version", "policy_digest", "since", "last_seen"]
                .map(|member| text(&gateway[member]));
        let this = if gateway["is_this"] == true { " (this one)" } else { "" };
        writeln!(
            out,
            "gateway      {state:<7} {name:<width$} {version}, policy {policy}, since {since}, last seen {seen}{this}"
        )?;
    }
    if fleet["has_unlisted"] == true {
        writeln!(out, "gateway      others of an earlier release, which cannot be listed")?;
    }
    for difference in list(&fleet["differences"]) {
        let [what, since, detail] =
            ["what", "since", "detail"].map(|member| text(&difference[member]));
        let danger = if difference["can_run_twice"] == true { ": A KEY CAN RUN TWICE" } else { "" };
        writeln!(out, "difference   {what}, since {since}{danger}")?;
        writeln!(out, "             {detail}")?;
    }
    Ok(())
}

/// Leaves out the notes that repeat a route warning of `printed`.
fn print_reload(out: &mut dyn Write, reload: &Value, printed: &[Value]) -> std::io::Result<()> {
    let at = text(&reload["at"]);
    let generation = &reload["generation"];
    let result = match (reload["waits_until"].is_null(), reload["ok"] == true) {
        (true, true) => format!("applied, generation {generation}"),
        (true, false) => "refused, the old policies keep serving".to_owned(),
        (false, _) => format!("waits to remove a guard, generation {generation} serves"),
    };
    writeln!(out, "reload       {at}: {result}")?;
    for why in reload["error"].as_str().unwrap_or_default().lines() {
        writeln!(out, "             {why}")?;
    }
    for section in list(&reload["needs_restart"]) {
        writeln!(out, "             [{}] needs a restart", text(section))?;
    }
    let as_note =
        |it: &Value| format!("route `{}`: {}", text(&it["operation"]), text(&it["detail"]));
    let printed: HashSet<String> = printed.iter().map(as_note).collect();
    let mut notes = list(&reload["notes"]).iter().map(text).filter(|note| !printed.contains(note));
    notes.try_for_each(|note| writeln!(out, "             {note}"))
}
