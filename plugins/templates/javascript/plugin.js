// The order number in the header X-Order is the key.

import "./text.js";
import { header, headerValues } from "oncegate:plugin/request@1.0.0";

export function configure(config) {
  if (config !== "{}") throw [{ at: "", message: "unknown setting; there are none" }];
  const attributes = [["asks-for", "the header X-Order"]];
  return { name: "order-key", version: "1.0.0", needs: {}, attributes };
}

export function derive() {
  const count = headerValues("X-Order").length;
  if (count === 0) return { tag: "pass" };
  const order = header("X-Order");
  if (count > 1 || order === null) {
    const detail = "Send one order number.";
    return { tag: "reject", val: { status: 400, code: "order-invalid", detail, attributes: [] } };
  }
  const key = { tag: "client", val: order };
  // Without a fingerprint, the route compares method, path, query and body.
  const tracking = { key, fingerprint: [], scope: [], retentionMs: null, attributes: [] };
  return { tag: "track", val: tracking };
}
