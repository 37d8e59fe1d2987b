// The last line of a batch file is the key.

import { readAll } from "oncegate:plugin/body@1.0.0";
import type { Decision, KeySource, Manifest } from "oncegate:plugin/types@1.0.0";

export function configure(config: string): Manifest {
  if (config !== "{}") throw [{ at: "", message: "unknown setting; there are none" }];
  const attributes: [string, string][] = [["asks-for", "a batch file"]];
  return { name: "order-key", version: "1.0.0", needs: { body: true }, attributes };
}

export function derive(): Decision {
  const content = readAll(); // a Uint8Array
  const last = content.slice(content.lastIndexOf(10) + 1);
  const key: KeySource = { tag: "derived", val: [{ tag: "bytes", val: last }] };
  const tracking = { key, fingerprint: [], scope: [], retentionMs: null, attributes: [] };
  return { tag: "track", val: tracking };
}
