// The last line of a batch file is the key.

import { Decision, Key, Manifest, Needs, Pair, Part, Tracking, body } from "./gateway";

export function configure(config: string): Manifest {
  const manifest = new Manifest("order-key", "1.0.0", Needs.Body);
  manifest.attributes.push(new Pair("asks-for", "a batch file"));
  if (config != "{}") manifest.problems.push(new Pair("", "unknown setting; there are none"));
  return manifest;
}

export function derive(): Decision {
  const content = body.readAll();
  if (!content.isOk) return Decision.fail("the body cannot be read");
  const last = content.value.slice(content.value.lastIndexOf(10) + 1);
  return Decision.track(new Tracking(Key.derived([Part.bytes(last)])));
}
