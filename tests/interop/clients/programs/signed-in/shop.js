// An Express API that knows nothing of the gateway, and the ways in which it finds its user.

import { randomBytes, randomUUID } from "node:crypto";

import cors from "cors";
import express from "express";
import { auth } from "express-oauth2-jwt-bearer";
import session from "express-session";
import { SignJWT } from "jose";

import { AUDIENCE } from "./provider.js";
import { listen } from "./servers.js";

/** The user of each order that any shop has executed. */
export const orders = [];

export function startShop(authentication) {
  const app = express().use(cors(), express.json(), authentication);
  app.use((request, answer, next) => (request.user ? next() : answer.status(401).json({})));
  app.get("/me", (request, answer) => answer.json({ id: request.user }));
  app.post("/orders", ({ user }, answer) => answer.status(201).json({ order: orders.push(user), user }));
  app.use((error, _request, answer, _next) => answer.status(error.status ?? 500).set(error.headers ?? {}).json({}));
  return listen(app);
}

const userBy = (find) => async (request, _answer, next) => {
  request.user = await find(request);
  next();
};

/** Auth0's middleware. */
export const byJwt = (options) => [
  auth({ audience: AUDIENCE, clockTolerance: 0, cooldownDuration: 0, ...options }),
  userBy((request) => request.auth.payload.sub),
];

/** Users send a JWT, partners an API key in either of two headers, and guests the cookie of their cart. */
export function byAnyCredential(options) {
  const partners = new Map([["key-1", "acme"], ["key-2", "zenith"]]);
  const withoutToken = userBy(({ headers }) =>
    partners.get(headers["x-api-key"] ?? headers.authorization?.replace("Bearer ", "")) ?? headers.cookie?.match(/cart=(\w+)/)?.[1],
  );
  const tokens = express.Router().use(byJwt(options));
  return [withoutToken, (request, answer, next) => (request.user ? next() : tokens(request, answer, next))];
}

export const byUserinfo = (url) =>
  userBy(async ({ headers: { authorization } }) => (await (await fetch(url, { headers: { authorization } })).json()).sub);

export function bySharedSecret() {
  const [secret, issuer] = [randomBytes(32).toString("hex"), "shop"];
  const login = express.Router().post("/login", async (request, answer) => {
    const token = new SignJWT({ sub: request.body.user, iss: issuer, aud: AUDIENCE, jti: randomUUID() });
    answer.json({ token: await token.setProtectedHeader({ alg: "HS256" }).setExpirationTime("15m").sign(Buffer.from(secret)) });
  });
  return [login, byJwt({ secret, issuer, tokenSigningAlg: "HS256" })];
}

export function bySession() {
  const router = express.Router().use(session({ secret: randomUUID(), resave: false, saveUninitialized: true }));
  router.get("/", (_request, answer) => answer.send("<!doctype html>"));
  router.post("/login", (request, answer) =>
    request.session.regenerate(() => {
      request.session.user = request.body.user;
      answer.json({});
    }),
  );
  router.post("/logout", (request, answer) => request.session.destroy(() => answer.json({})));
  return [router, userBy((request) => request.session.user)];
}
