// Starts a proxy with the lines of the guide, in front of a URL. `attemptSeconds` is how long it waits for one attempt.
// The result has `url`, `stop()`, and `timesOut()`, which waits until the proxy has given up an attempt.
import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";

import { freePort, start } from "./processes.mjs";

const NGINX_MAIN = new URL("../../../../support/nginx.conf", import.meta.url);
const GUIDE = new URL("../../../../../docs/guide/retries.md", import.meta.url);

/** The guide's block in this language, with these texts replaced. */
function linesOf(language, replacements) {
  let [, lines] = new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, "s").exec(readFileSync(GUIDE, "utf8"));
  for (const [text, replacement] of Object.entries(replacements)) {
    assert.ok(lines.includes(text), `the guide has no "${text}"`);
    lines = lines.replaceAll(text, replacement);
  }
  return lines;
}

async function nginx(url, { attemptSeconds = 60 } = {}) {
  const port = await freePort();
  const site = linesOf("nginx", { "127.0.0.1:8080": new URL(url).host, "listen 80;": `listen 127.0.0.1:${port};` });
  const folder = resolve(`nginx-${port}`);
  mkdirSync(folder);
  copyFileSync(NGINX_MAIN, `${folder}/nginx.conf`);
  writeFileSync(`${folder}/http.conf`, `access_log off; client_max_body_size 0; proxy_read_timeout ${attemptSeconds}s;\n${site}`);
  const { says, stop } = start(["nginx", "-p", folder, "-e", "stderr", "-c", "nginx.conf", "-g", "error_log stderr notice;"]);
  // It writes this line after it has opened its ports.
  await says(/getrlimit/);
  return { url: `http://127.0.0.1:${port}`, stop, timesOut: () => says(/upstream timed out/) };
}

async function envoy(url, { attemptSeconds = 60 } = {}) {
  const port = await freePort();
  const file = `envoy-${port}.yaml`;
  writeFileSync(file, linesOf("yaml", {
    "port_value: 8080 ": `port_value: ${new URL(url).port} `,
    "0.0.0.0, port_value: 80 ": `127.0.0.1, port_value: ${port} `,
    "per_try_timeout: 60s": `per_try_timeout: ${attemptSeconds}s`,
  }));
  const options = ["--disable-hot-restart", "--concurrency", "1", "--component-log-level", "router:debug"];
  const { says, stop } = start([`${process.env.INSTALLED}/envoy/bin/envoy`, "-c", file, ...options]);
  await says(/starting main dispatch loop/);
  return { url: `http://127.0.0.1:${port}`, stop, timesOut: () => says(/upstream per try timeout/) };
}

export const proxies = { nginx, envoy };
