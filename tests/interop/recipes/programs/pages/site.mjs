// The site that browser.mjs describes, with htmx or Turbo: node site.mjs htmx|turbo
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { PORT, installed, work } from "../../../common/recipe.mjs";
import { linesOf } from "./guide.mjs";

const library = process.argv[2];
const { file, attributes, type, wrap } = {
  htmx: {
    file: "htmx.org/dist/htmx.js",
    attributes: (action) => `hx-post="/${action}" hx-target="#answers" hx-swap="beforeend"`,
    type: "text/html",
    wrap: (html) => html,
  },
  turbo: {
    file: "@hotwired/turbo",
    attributes: (action) => `method="post" action="/${action}"`,
    type: "text/vnd.turbo-stream.html",
    wrap: (html) => `<turbo-stream action="append" target="answers"><template>${html}</template></turbo-stream>`,
  },
}[library];

const SCRIPTS = {
  "/library.js": readFileSync(installed("pages").resolve(file)),
  "/click-key.js": linesOf("Make the keys"),
  "/keys.js": linesOf(library),
};
const form = (action) => `<form id="${action}" ${attributes(action)}><input name="item"><button>${action}</button></form>`;
const page = (hasKeys) => `<!doctype html><script src="/library.js"></script>
  ${hasKeys ? '<script type="module" src="/keys.js"></script>' : ""}
  <body>${form("save")}${form("publish")}<ul id="answers"></ul>`;

createServer(async (request, response) => {
  const answer = (type, body) => response.writeHead(200, { "content-type": type }).end(body);
  if (request.url in SCRIPTS) return answer("text/javascript", SCRIPTS[request.url]);
  if (request.method === "GET") return answer("text/html", page(request.url === "/?keys"));
  const [action, item] = [request.url.slice(1), new URLSearchParams(await text(request)).get("item")];
  answer(type, wrap(`<li>${action} ${await work(`${action} ${item}`)}</li>`));
}).listen(PORT, "127.0.0.1");
