// A summary of a payroll in CSV is the key.

import "./text.js";
import { csvParse } from "d3-dsv";
import { decodeJwt } from "jose";
import { contentType, readAll } from "oncegate:plugin/body@1.0.0";

export function configure() {
  return { name: "order-key", version: "1.0.0", needs: { body: true }, attributes: [] };
}

export function derive() {
  if (contentType() !== "text/csv") return { tag: "pass" };
  if (decodeJwt("e30.eyJzdWIiOiJab8OrIn0.").sub !== "Zoë") throw new Error("another subject");
  const rows = csvParse(new TextDecoder("utf-8", { fatal: true }).decode(readAll()));
  const sum = rows.reduce((sum, row) => sum + Number(row.amount), 0);
  const key = { tag: "client", val: `${rows.length}-${sum}-${rows.at(-1).name.length}` };
  return { tag: "track", val: { key, fingerprint: [], scope: [], retentionMs: null, attributes: [] } };
}
