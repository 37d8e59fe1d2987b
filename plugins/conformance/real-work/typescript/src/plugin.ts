// A summary of a payroll in XML is the key.

import "./text.js";
import { XMLParser } from "fast-xml-parser";
import { decodeJwt } from "jose";
import { contentType, readAll } from "oncegate:plugin/body@1.0.0";
import type { Decision, KeySource, Manifest } from "oncegate:plugin/types@1.0.0";

export function configure(): Manifest {
  return { name: "order-key", version: "1.0.0", needs: { body: true }, attributes: [] };
}

export function derive(): Decision {
  if (contentType() !== "text/xml") return { tag: "pass" };
  if (decodeJwt("e30.eyJzdWIiOiJab8OrIn0.").sub !== "Zoë") throw new Error("another subject");
  const text = new TextDecoder("utf-8", { fatal: true }).decode(readAll());
  const parser = new XMLParser({ ignoreAttributes: false, attributeNamePrefix: "" });
  const rows: { name: string; amount: string }[] = parser.parse(text).payroll.row;
  const sum = rows.reduce((sum, row) => sum + Number(row.amount), 0);
  const key: KeySource = { tag: "client", val: `${rows.length}-${sum}-${rows.at(-1)?.name.length}` };
  return { tag: "track", val: { key, fingerprint: [], scope: [], retentionMs: null, attributes: [] } };
}
