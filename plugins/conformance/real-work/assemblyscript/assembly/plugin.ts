// A summary of a payroll in CSV is the key.

import { decode, encode } from "as-base64/assembly";
import { Decision, Key, Manifest, Needs, Tracking, body } from "./gateway";

export function configure(config: string): Manifest {
  return new Manifest("order-key", "1.0.0", Needs.Body);
}

export function derive(): Decision {
  const content = body.readAll();
  if (!content.isOk || body.contentType() != "text/csv") return Decision.pass();
  const bytes = decode(encode(content.value));
  const lines = String.UTF8.decodeUnsafe(bytes.dataStart, bytes.length).trim().split("\n");
  let sum: i64 = 0;
  for (let row = 1; row < lines.length; row++) sum += i64.parse(lines[row].split(",")[2]);
  const length = lines[lines.length - 1].split(",")[0].length;
  return Decision.track(new Tracking(Key.client(`${lines.length - 1}-${sum}-${length}`)));
}
