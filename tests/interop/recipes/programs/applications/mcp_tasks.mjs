// MCP's SDK for TypeScript, with sessions and tasks (revision 2025-11-25): mcp_tasks.mjs server|client
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import * as recipe from "../../../common/recipe.mjs";

const require = recipe.load;
const sdk = (path) => require(`@modelcontextprotocol/sdk/${path}`);

function serve() {
  const { McpServer } = sdk("server/mcp.js");
  const { StreamableHTTPServerTransport } = sdk("server/streamableHttp.js");
  const taskStore = new (sdk("experimental/tasks").InMemoryTaskStore)();
  const sessions = new Map();

  async function open() {
    const capabilities = { tasks: { requests: { tools: { call: {} } } } };
    const server = new McpServer({ name: "hotel", version: "1" }, { taskStore, capabilities });
    server.experimental.tasks.registerToolTask("pay", { inputSchema: { item: require("zod").string() } }, {
      async createTask({ item }, extra) {
        const task = await extra.taskStore.createTask({ pollInterval: 50 });
        const content = [{ type: "text", text: `done ${await recipe.count(item)}` }];
        await extra.taskStore.storeTaskResult(task.taskId, "completed", { content });
        return { task };
      },
      getTask: (_, extra) => extra.taskStore.getTask(extra.taskId),
      getTaskResult: (_, extra) => extra.taskStore.getTaskResult(extra.taskId),
    });
    const transport = new StreamableHTTPServerTransport({
      sessionIdGenerator: randomUUID,
      onsessioninitialized: (id) => sessions.set(id, transport),
    });
    await server.connect(transport);
    return transport;
  }

  createServer(async (request, answer) => {
    const id = request.headers["mcp-session-id"];
    const transport = id ? sessions.get(id) : await open();
    if (!transport) return answer.writeHead(404).end();
    const body = request.method === "POST" ? await json(request) : undefined;
    const isOverloaded = body?.method === "tools/call" && !(await recipe.work(body.params.arguments.item));
    if (isOverloaded) return answer.writeHead(503, { "Retry-After": "0" }).end();
    await transport.handleRequest(request, answer, body);
  }).listen(recipe.PORT, "127.0.0.1");
}

async function connect(url) {
  const client = new (sdk("client/index.js").Client)({ name: "agent", version: "1" });
  const { StreamableHTTPClientTransport } = sdk("client/streamableHttp.js");
  const requestInit = { headers: { Authorization: "Bearer made-up" } };
  await client.connect(new StreamableHTTPClientTransport(new URL(`${url}/mcp`), { requestInit }));
  return client;
}

async function pay(client, item, intent) {
  const call = { name: "pay", arguments: { item }, _meta: { "idempotency-key": intent } };
  for await (const step of client.experimental.tasks.callToolStream(call, sdk("types.js").CallToolResultSchema, { task: {} })) {
    if (step.type === "result") return step.result.content[0].text;
    if (step.type === "error") throw step.error;
  }
}

/** The attempts of one action share a session. */
const sessions = new Map();

async function send({ url, item, intent }) {
  if (!sessions.has(intent)) sessions.set(intent, await connect(url));
  return pay(sessions.get(intent), item, intent);
}

async function ordinary({ url }) {
  const client = await connect(url);
  const tools = (await client.listTools()).tools.map((tool) => tool.name);
  const results = [await pay(client, "room", randomUUID()), await pay(client, "room", randomUUID())];
  await client.transport.terminateSession();
  await client.close();
  return { tools, results };
}

/** The server shows a task only to its own session, so the retry is told why it gets no result. */
async function retryInNewSession({ url }) {
  assert.equal(await pay(await connect(url), "task", "task"), "done 1");
  await assert.rejects(pay(await connect(url), "task", "task"), /already started the task.*session that started it/);
  await recipe.expect("task", 1);
}

if (process.argv[2] === "server") serve();
else await recipe.client({ ordinary, send, "retry-in-new-session": retryInNewSession }).then(() => process.exit());
