// The receiver of a sender's messages: node receiver.mjs SENDER. It verifies each one, and skips no duplicate.
import { createServer } from "node:http";

import { work } from "../../../common/recipe.mjs";
import { serve } from "./http.mjs";
import { sender } from "./senders.mjs";

serve(createServer(), async (request) => {
  const isGenuine = await Promise.resolve(request).then(sender.verify).catch(() => false);
  if (!isGenuine) return [401, { error: "forged" }];
  const item = sender.item(request);
  if (item === undefined) return [200, { handshake: JSON.parse(request.body).challenge ?? true }];
  const executions = await work(item);
  // No `Retry-After`: a receiver gives no evidence, and the next delivery must run anyway.
  return executions ? [200, { item, executions, ownKey: request.headers["idempotency-key"] }] : [503, { error: "busy" }];
});
