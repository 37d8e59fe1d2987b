// The site that browser.mjs describes, with htmx or Turbo: node site.mjs "htmx 4"|"htmx 2"|turbo
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { PORT, installed, work } from "../../../common/recipe.mjs";
import { linesOf } from "./guide.mjs";

const HTMX = {
  attributes: (action) => `hx-post="/${action}" hx-target="#answers" hx-swap="beforeend"`,
  rows: {
    path: (row) => form(row, `remove?row=${row}`),
    values: (row) => form(row, "remove", `hx-vals='{"row": "${row}"}'`),
    header: (row) => form(row, "remove", `hx-headers='{"Row": "${row}"}'`),
    trigger: (row) => form(row, "remove", `id="${row}"`),
  },
  type: "text/html",
  wrap: (html) => html,
};

const library = process.argv[2];
const { file, attributes, rows, type, wrap } = {
  "htmx 4": { ...HTMX, file: "htmx.org/dist/htmx.js" },
  "htmx 2": { ...HTMX, file: "htmx-2/dist/htmx.js" },
  turbo: {
    file: "@hotwired/turbo",
    attributes: (action) => `method="post" action="/${action}"`,
    rows: {
      path: (row) => form(row, `remove?row=${row}`),
      button: (row) => form(row, "remove").replace("<button", `<button name="row" value="${row}"`),
      frame: (row) => `<turbo-frame id="${row}">${form(row, "remove")}</turbo-frame>`,
    },
    type: "text/vnd.turbo-stream.html",
    wrap: (html) => `<turbo-stream action="append" target="answers"><template>${html}</template></turbo-stream>`,
  },
}[library];

const SCRIPTS = {
  "/library.js": readFileSync(installed("pages").resolve(file)),
  "/click-key.js": linesOf("Make the keys"),
  "/keys.js": linesOf(library),
};
const form = (name, action = name, more = "") =>
  `<form class="${name}" ${attributes(action)} ${more}><input name="item"><button>${name}</button></form>`;
const list = ([kind, row]) => `<div data-list="${kind}">${row(`${kind}-a`)}${row(`${kind}-b`)}</div>`;
const page = (hasKeys) => `<!doctype html><script src="/library.js"></script>
  ${hasKeys ? '<script type="module" src="/keys.js"></script>' : ""}
  <body>${form("save")}${form("publish")}${Object.entries(rows).map(list).join("")}<ul id="answers"></ul>`;

createServer(async (request, response) => {
  const answer = (type, body) => response.writeHead(200, { "content-type": type }).end(body);
  if (request.url in SCRIPTS) return answer("text/javascript", SCRIPTS[request.url]);
  if (request.method === "GET") return answer("text/html", page(request.url === "/?keys"));
  const [{ pathname, searchParams }, { headers }] = [new URL(request.url, "http://site"), request];
  const fields = new URLSearchParams(await text(request));
  const formId = headers["hx-source"]?.split("#")[1] ?? headers["hx-trigger"];
  const row = searchParams.get("row") ?? fields.get("row") ?? headers.row ?? formId ?? headers["turbo-frame"];
  const name = row ?? pathname.slice(1);
  if (fields.get("item").startsWith("moves-")) response.setHeader("HX-Push-Url", "/moved");
  answer(type, wrap(`<li>${name} ${await work(`${name} ${fields.get("item")}`)}</li>`));
}).listen(PORT, "127.0.0.1");
