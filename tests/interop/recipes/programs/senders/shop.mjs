// An application that knows nothing about keys, as the upstream behind a proxy.
import { createServer } from "node:http";
import { Readable } from "node:stream";

import { work } from "../../../common/recipe.mjs";
import { serve } from "./http.mjs";

async function* chat(item) {
  yield "thinking";
  yield `, done ${await work(item)}`;
}

serve(createServer(), async ({ method, url, headers, body }) => {
  if (url === "/sign-in") return [200, {}, { "set-cookie": "session=7" }];
  if (method === "GET") return [200, { cookie: headers.cookie }];
  if (url === "/chat") return [200, Readable.from(chat(body)), { "content-type": "text/plain", "x-accel-buffering": "no" }];
  if (url === "/files") return [201, { executions: await work(`upload of ${body.length}`) }];
  const executions = await work(body);
  if (!executions) return [503, { error: "busy" }, { "retry-after": "1" }];
  return [201, { executions, ownKey: headers["idempotency-key"], hasId: /^[\w-]{32,36}$/.test(headers["x-request-id"]) }];
});
