// An API with DynamoDB's protocol, as the upstream of AWS's SDKs. It verifies each signature, so a call fails
// if the gateway changes anything that was signed.
import { createHash, createHmac } from "node:crypto";
import { createServer } from "node:http";

import { work } from "../../../common/recipe.mjs";
import { serve } from "./http.mjs";

const sha256 = (text) => createHash("sha256").update(text).digest("hex");
const hmac = (key, text) => createHmac("sha256", key).update(text).digest();

/** Signature Version 4, for a request without a query. */
function isSigned({ method, url, headers, body }) {
  const [, scope, names, signature] = /Credential=TEST\/(\S+), SignedHeaders=(\S+), Signature=(\w+)/.exec(headers.authorization) ?? [];
  if (!signature) return false;
  const lines = names.split(";").map((name) => `${name}:${headers[name]}\n`);
  const canonical = [method, url, "", lines.join(""), names, sha256(body)].join("\n");
  const text = ["AWS4-HMAC-SHA256", headers["x-amz-date"], scope, sha256(canonical)].join("\n");
  return [...scope.split("/"), text].reduce(hmac, "AWS4test").toString("hex") === signature;
}

const answer = (status, value) => [status, value, { "content-type": "application/x-amz-json-1.0" }];
const error = (code) => answer(400, { __type: `com.amazonaws.dynamodb.v20120810#${code}`, message: code });

serve(createServer(), async (request) => {
  if (!isSigned(request)) return error("InvalidSignatureException");
  if (request.headers["x-amz-target"].endsWith(".ListTables")) return answer(200, { TableNames: ["orders"] });
  const { TableName, Key } = JSON.parse(request.body);
  if (TableName !== "orders") return error("ResourceNotFoundException");
  const executions = await work(Key.id.S);
  return executions ? answer(200, { Attributes: { total: { N: String(executions) } } }) : error("ThrottlingException");
});
