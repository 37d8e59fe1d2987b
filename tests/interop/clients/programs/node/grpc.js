// grpc-js as a client or a server of `shop.proto`: grpc.js client|server

import { readFileSync } from "node:fs";
import grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import { PIECES, failure, headersOf, piece, runClient, runServer } from "./lines.js";

const common = (name) => `${import.meta.dirname}/../../../common/${name}`;
const { Shop } = grpc.loadPackageDefinition(loadSync(common("shop.proto"))).shop;

// A channel retries or hedges only with a policy.
const RETRYING = readFileSync(common("grpc.json"), "utf8");
const HEDGING = JSON.stringify({
  loadBalancingConfig: [{ round_robin: {} }],
  methodConfig: [{ name: [{ service: "shop.Shop" }], hedgingPolicy: { maxAttempts: 3, hedgingDelay: "0.05s" } }],
});

async function make(call, got) {
  const hosts = [call.url, call.hedge_url].filter(Boolean).map((url) => new URL(url).host);
  const shop = new Shop(`ipv4:${hosts}`, grpc.credentials.createInsecure(), {
    "grpc.service_config": call.hedge_url ? HEDGING : RETRYING,
  });
  const order = { name: call.order, amount: call.amount, requestId: call.message_key };
  const metadata = grpc.Metadata.fromHttp2Headers(headersOf(call));
  const options = call.deadline_ms ? { deadline: Date.now() + call.deadline_ms } : {};
  let outcome, trailers, count = 0;
  const watched = (rpc) =>
    rpc
      .on("metadata", (head) => ([outcome = ""] = head.get("idempotency-status")))
      .on("status", (status) => (trailers = status.metadata));
  try {
    if (call.method === "pay") {
      const answer = await new Promise((resolve, reject) =>
        watched(shop.pay(order, metadata, options, (error, answer) => (error ? reject(error) : resolve(answer)))),
      );
      got(answer.text);
    } else {
      const isChat = call.method === "chat";
      const rpc = watched(isChat ? shop.chat(metadata, options) : shop.watch(order, metadata, options));
      if (isChat) rpc.write(order);
      for await (const { text } of rpc) {
        got(text);
        if (isChat) ++count < PIECES ? rpc.write(order) : rpc.end();
      }
    }
  } catch (error) {
    throw failure(grpc.status[error.code], error.details ?? error.message);
  } finally {
    shop.close();
  }
  if (trailers.get("x-order")[0] !== call.order) throw failure("trailer", "x-order is missing");
  return outcome;
}

const trailersOf = ({ name }) => grpc.Metadata.fromHttp2Headers({ "x-order": name });

const shop = {
  async pay({ request }, done) {
    done(null, { text: await piece(request.name, 0) }, trailersOf(request));
  },
  async watch(rpc) {
    for (let number = 0; number < PIECES; number++) rpc.write({ text: await piece(rpc.request.name, number) });
    rpc.end(trailersOf(rpc.request));
  },
  chat(rpc) {
    let last, number = 0;
    rpc.on("data", async (order) => rpc.write({ text: await piece((last = order).name, number++) }));
    rpc.on("end", () => rpc.end(last && trailersOf(last)));
  },
};

if (process.argv[2] === "client") {
  runClient("@grpc/grpc-js", make);
} else {
  const server = new grpc.Server();
  server.addService(Shop.service, shop);
  server.bindAsync("127.0.0.1:0", grpc.ServerCredentials.createInsecure(), (error, port) => {
    if (error) throw error;
    runServer(port);
  });
}
