//! Decides whether a stored MCP *task* can be replayed. A server may respond to a tool call with a task, whose
//! result the client fetches later.
//!
//! A retry that cannot fetch the result gets an error with the task's id instead. The stored response would
//! only lead its client to "Task not found", or to a result that it cannot parse.

use std::borrow::Cow;

use oncegate_plugin_sdk::protocol::GatewayRefusal;

use crate::json::Json;
use crate::request::Call;

/// The path in `_meta` at which a request without a session declares that its client supports tasks.
const CAPABILITY: [&str; 3] =
    ["io.modelcontextprotocol/clientCapabilities", "extensions", "io.modelcontextprotocol/tasks"];

/// The refusal for a retry that cannot use the task in `result`. `None` if it can, or if `result` is not a
/// task. `is_other_session` means that only another session than the retry's can fetch the task.
pub(crate) fn refusal(
    result: Json<'_>,
    retry: &Call<'_>,
    is_other_session: bool,
) -> Option<GatewayRefusal> {
    let task = task_id(result)?;
    let declares_tasks = retry.meta.is_some_and(|meta| matches!(meta.at(&CAPABILITY), Ok(Some(_))));
    let advice = match (retry.asks_for_task() || declares_tasks, is_other_session) {
        (true, false) => return None,
        (_, true) => "Fetch its result in the session that started it.",
        (false, false) => "Fetch its result with a client that supports tasks.",
    };
    Some(GatewayRefusal {
        status: 409,
        code: "task-started".into(),
        title: format!("This call has already started the task {task}, and did not run again"),
        detail: advice.into(),
        retry: "never".into(),
        retry_after_ms: None,
        attributes: Vec::new(),
    })
}

/// The id of the task, if `result` is one. MCP's revision 2025-11-25 has it in `task.taskId`. The tasks
/// extension of later revisions sets `resultType` to `"task"`, and has the id in `taskId`.
fn task_id(result: Json<'_>) -> Option<Cow<'_, str>> {
    let [kind, id, task, content] =
        result.members(["resultType", "taskId", "task", "content"])?.values;
    match kind.and_then(Json::string).as_deref() {
        Some("task") => id?.string(),
        // A result with `content` is an ordinary tool result, even if it also has a field `task`.
        None if content.is_none() => task?.at(&["taskId"]).ok()??.string(),
        None | Some(_) => None,
    }
}
