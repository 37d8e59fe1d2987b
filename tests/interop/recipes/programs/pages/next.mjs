// The site that browser.mjs describes, with server actions of Next.js. It is built in the run's folder, from
// app/ and the guide. Requests wait for that.
import { cpSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";

import { PORT, installed, work } from "../../../common/recipe.mjs";
import { start } from "../senders/processes.mjs";
import { linesOf } from "./guide.mjs";

const load = installed("pages");
globalThis.work = work;

async function build() {
  cpSync(new URL("app", import.meta.url), "site/app", { recursive: true });
  symlinkSync(`${process.env.INSTALLED}/pages/node_modules`, "site/node_modules");
  writeFileSync("site/app/click-key.js", linesOf("Make the keys"));
  writeFileSync("site/app/once.js", linesOf("Next.js"));
  writeFileSync("site/package.json", "{}");
  // Minifying and tracing files would take most of the time.
  writeFileSync("site/next.config.js", `module.exports = {
    experimental: { cpus: 1 },
    webpack(config) {
      config.optimization.minimize = false;
      config.plugins = config.plugins.filter((plugin) => plugin.constructor.name !== "TraceEntryPointsPlugin");
      return config;
    },
  };`);
  await start(["node", load.resolve("next/dist/bin/next"), "build", "--webpack", "site"]).says(/Route \(app\)/);
  const application = load("next")({ dir: "site", hostname: "127.0.0.1", port: PORT });
  await application.prepare();
  return application.getRequestHandler();
}

const handler = build();
createServer(async (request, response) => (await handler)(request, response)).listen(PORT, "127.0.0.1");
