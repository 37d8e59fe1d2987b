// The last line of a batch file is the key.

import { readAll } from "oncegate:plugin/body@1.0.0";

export function configure(config) {
  if (config !== "{}") throw [{ at: "", message: "unknown setting; there are none" }];
  const attributes = [["asks-for", "a batch file"]];
  return { name: "order-key", version: "1.0.0", needs: { body: true }, attributes };
}

export function derive() {
  const content = readAll(); // a Uint8Array
  const last = content.slice(content.lastIndexOf(10) + 1);
  const key = { tag: "derived", val: [{ tag: "bytes", val: last }] };
  const tracking = { key, fingerprint: [], scope: [], retentionMs: null, attributes: [] };
  return { tag: "track", val: tracking };
}
