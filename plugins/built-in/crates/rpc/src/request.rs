//! Parses a request body into its JSON-RPC calls, and finds out which of them the policy guards.
//!
//! A call is *guarded* if the plugin's configuration says where the key of its method or tool comes from.

use std::borrow::Cow;

use crate::json::{Json, Members};
use crate::message::BATCH_MAX;
use crate::settings::{Dialect, Settings, Sources};

/// The largest number of messages in a batch that has a guarded call.
const GUARDED_BATCH_MAX: usize = 100;

/// The limit for all ids and progress tokens of a guarded request together. They are stored with its response.
const IDS_BYTES_MAX: usize = 32 * 1024;

/// The message for a request with a field that JSON parsers read differently.
pub(crate) const AMBIGUOUS: &str =
    "A field of the request is repeated, or written in another letter case.";

/// One request, notification or response of the client.
#[derive(Default)]
pub(crate) struct Call<'a> {
    /// `None` for a notification, and for a response: the server answers neither.
    pub(crate) id: Option<Json<'a>>,
    /// Empty for a response.
    pub(crate) method: Cow<'a, str>,
    /// The tool's name in MCP's `tools/call`. Empty for any other call.
    pub(crate) tool: Cow<'a, str>,
    /// The arguments of a tool, or else `params`.
    pub(crate) arguments: Option<Json<'a>>,
    /// MCP's `_meta`.
    pub(crate) meta: Option<Json<'a>>,
    /// The `params` of MCP's `tools/call`.
    tool_params: Option<Json<'a>>,
    /// Whether it calls a method or tool that the policy neither guards nor exempts.
    pub(crate) is_unlisted: bool,
    /// Where the call's key comes from. `None` if the call is not guarded.
    pub(crate) sources: Option<&'a Sources>,
}

/// A request body: one call, or a batch of them.
pub(crate) struct Request<'a> {
    pub(crate) calls: Vec<Call<'a>>,
    pub(crate) is_batch: bool,
    /// Set if the request is malformed, so that the server might find other calls in it than `calls`. It is the
    /// message for the client, about the first mistake.
    pub(crate) doubt: Option<&'static str>,
}

impl<'a> Request<'a> {
    /// Reads as much as it can, because a refusal needs the ids of a malformed request too.
    pub(crate) fn read(body: &'a [u8], settings: &'a Settings) -> Self {
        let root = Json::of(body);
        // Read one element more than the limit, to notice a batch that exceeds it.
        let batch = root.and_then(|root| root.elements(BATCH_MAX + 1));
        let mut request = Self { calls: Vec::new(), is_batch: batch.is_some(), doubt: None };
        let members = batch.unwrap_or_else(|| root.into_iter().collect());
        if members.len() > BATCH_MAX {
            request.doubt = Some("A batch may have at most 10000 messages.");
            return request;
        }
        for member in members {
            let mut call = Call::default();
            request.doubt = request.doubt.or(call.read(member, settings).err());
            request.calls.push(call);
        }
        request
    }

    /// The calls that the request's record protects, each with its index in `calls`. These are the guarded
    /// calls. If there is none and the request still has a record, another plugin of the route has found its
    /// key, and that key covers all calls.
    pub(crate) fn targets(&self) -> Vec<(usize, &Call<'a>)> {
        let has_guarded = self.has_guarded();
        let is_target = |(_, call): &(usize, &Call<'a>)| call.sources.is_some() || !has_guarded;
        self.calls.iter().enumerate().filter(is_target).collect()
    }

    pub(crate) fn has_guarded(&self) -> bool {
        self.calls.iter().any(|call| call.sources.is_some())
    }

    /// Checks that the ids are few and short enough to be stored, and to be repeated in a response.
    pub(crate) fn check_size(&self) -> Result<(), &'static str> {
        if self.calls.len() > GUARDED_BATCH_MAX {
            return Err("A batch with a guarded call may have at most 100 messages.");
        }
        let ids = self.calls.iter().flat_map(|call| [call.id, call.progress_token()]).flatten();
        match ids.map(|id| id.text.len()).sum::<usize>() > IDS_BYTES_MAX {
            true => Err("The ids and progress tokens of a request may have 32 KiB together."),
            false => Ok(()),
        }
    }
}

impl<'a> Call<'a> {
    /// MCP's `_meta.progressToken`, which the server repeats in its progress notifications about this call.
    pub(crate) fn progress_token(&self) -> Option<Json<'a>> {
        let [token] = self.meta?.members(["progressToken"])?.values;
        token.filter(|token| token.is_string() || token.is_number())
    }

    /// Whether MCP's `params` have `task`. It is not read with the other fields, because no key depends on it: an
    /// ambiguous `task` is no reason to refuse the call, and counts as present.
    pub(crate) fn asks_for_task(&self) -> bool {
        self.tool_params.is_some_and(|params| !matches!(params.at(&["task"]), Ok(None)))
    }

    /// Fills in this call from one message. The fields that were read before an error stay set.
    fn read(&mut self, json: Json<'a>, settings: &'a Settings) -> Result<(), &'static str> {
        let of_tool = ["name", "arguments", "_meta"];
        let found = json.nested_members(["id", "method", "params"], "params", of_tool);
        let (members, of_tool) = found.ok_or("A JSON-RPC message must be an object.")?;
        let [id, method, params] = members.values;
        let is_valid = |id: &Json<'_>| id.is_string() || id.is_number() || id.is_null();
        // A message without `method` is the client's response to the server, so nothing is sent back for its
        // id. But an ambiguous message may be a call that has `Method`, and its refusal needs the id.
        self.id = id.filter(|id| is_valid(id) && (method.is_some() || members.is_ambiguous));
        if members.is_ambiguous {
            return Err(AMBIGUOUS);
        }
        let Some(method) = method else { return Ok(()) };
        self.method = method.string().ok_or("The method must be a string.")?;
        self.arguments = params;
        // The name to look up in the configuration. In MCP, only tool calls can be guarded.
        let name = match settings.dialect {
            Dialect::JsonRpc => Some(&self.method),
            Dialect::Mcp if self.method == "tools/call" => {
                self.read_tool(of_tool)?;
                self.tool_params = params;
                Some(&self.tool)
            }
            Dialect::Mcp => None,
        };
        self.sources = name.and_then(|name| settings.sources(name));
        self.is_unlisted = name.is_some_and(|name| !settings.lists(name));
        match self.sources.is_some() && id.is_some_and(|id| !is_valid(&id)) {
            true => Err("The id must be a string or a number."),
            false => Ok(()),
        }
    }

    /// Reads the fields `name`, `arguments` and `_meta` in the `params` of MCP's `tools/call`.
    fn read_tool(&mut self, members: Option<Members<'a, 3>>) -> Result<(), &'static str> {
        const NO_NAME: &str = "The params of tools/call must be an object with a string `name`.";
        let members = members.ok_or(NO_NAME)?;
        if members.is_ambiguous {
            return Err(AMBIGUOUS);
        }
        let [name, arguments, meta] = members.values;
        self.tool = name.and_then(Json::string).ok_or(NO_NAME)?;
        (self.arguments, self.meta) = (arguments, meta);
        Ok(())
    }
}
