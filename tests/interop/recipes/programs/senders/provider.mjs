// A provider with TLS and the API of Stripe. It ignores keys, so only the gateway can stop a duplicate.
import { createServer } from "node:https";

import { PORT, work } from "../../../common/recipe.mjs";
import { serve } from "./http.mjs";
import { keys } from "./keys.mjs";

const error = (status, type, message) => [status, { error: { type, message } }];
const { cert, key } = keys();

serve(createServer({ cert, key }), async ({ method, headers, body }) => {
  if (headers.host !== `127.0.0.1:${PORT}`) return error(421, "invalid_request_error", "another host");
  if (!headers.authorization.startsWith("Bearer sk_test_")) return error(401, "invalid_request_error", "wrong API key");
  const forwarding = Object.keys(headers).filter((name) => /^(via|forwarded|x-forwarded-.*)$/.test(name));
  if (method === "GET") return [200, { object: "balance", forwarding }];
  const form = new URLSearchParams(body);
  if (form.get("source") === "tok_chargeDeclined") return error(402, "card_error", "declined");
  const executions = await work(form.get("description"));
  if (!executions) return [...error(429, "rate_limit_error", "busy"), { "stripe-should-retry": "true" }];
  return [200, { id: `ch_${executions}`, object: "charge", forwarding, key: headers["idempotency-key"] }];
});
