// The HTTP that the programs of this folder share. `fetch` would follow redirects, and does not send `Host`.
import { once } from "node:events";
import { request } from "node:http";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";

import { PORT } from "../../../common/recipe.mjs";

/** Sends one request on a new connection. */
export async function exchange(url, { method = "POST", headers, body, signal }) {
  const sent = request(url, { method, headers, signal, agent: false });
  sent.end(body);
  const [response] = await once(sent, "response");
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

/** Makes `server` the upstream. `handle` gets a request with its body, and returns status, JSON or a stream, and headers. */
export function serve(server, handle) {
  server.on("request", async (request, response) => {
    const { method, url, headers } = request;
    const body = await text(request).catch(() => null);
    if (body === null) return;
    const [status, value, more] = await handle({ method, url, headers, body });
    response.writeHead(status, { "content-type": "application/json", ...more });
    if (value instanceof Readable) value.pipe(response);
    else response.end(JSON.stringify(value));
  });
  server.listen(PORT, "127.0.0.1");
}

export async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}
