// An application that does any write: node application.mjs RECIPE. Headers that no recipe reads control it:
// `X-Item` names the work, `X-Answer-Bytes` pads the answer, and `X-Reads-Keys` turns on the usual middleware,
// which gives a known Idempotency-Key its first answer, whoever sends it.
import http from "node:http";
import http2 from "node:http2";
import { buffer } from "node:stream/consumers";

import { PORT, work } from "../../../common/recipe.mjs";
import { traffic } from "./traffic.mjs";

const resultsByKey = new Map();

async function handle(request, response) {
  const { headers } = request;
  const [bytes, key] = [(await buffer(request)).length, headers["idempotency-key"]];
  const readsKey = key !== undefined && "x-reads-keys" in headers;
  const result = (readsKey && resultsByKey.get(key)) || { execution: await work(headers["x-item"]), key, bytes };
  if (readsKey) resultsByKey.set(key, result);

  response.setHeader("content-type", traffic.isGrpc ? "application/grpc" : "application/json");
  response.setHeader("x-result", JSON.stringify(result));
  if (headers["idempotency-receipt"]) response.setHeader("idempotency-receipt", headers["idempotency-receipt"]);
  if (traffic.isGrpc) response.addTrailers({ "grpc-status": "0" });
  response.end(traffic.answer({ text: "x".repeat(headers["x-answer-bytes"] ?? 1) }));
}

(traffic.isGrpc ? http2 : http).createServer(handle).listen(PORT, "127.0.0.1");
