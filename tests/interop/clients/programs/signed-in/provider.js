// oidc-provider, with one browser client. Whoever `login_hint` names is signed in.

import { generateKeyPairSync, randomUUID } from "node:crypto";

import Provider from "oidc-provider";
import { createMemoryAdapter } from "oidc-provider/lib/adapters/memory_adapter.js";

import { listen } from "./servers.js";

export const AUDIENCE = "urn:shop";

function newKey() {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  return { ...privateKey.export({ format: "jwk" }), kid: randomUUID() };
}

/** With `isOpaque`, access tokens are no JWTs, and only the endpoint /userinfo knows their user. */
export async function startProvider(site, isOpaque) {
  const keys = [];
  const adapter = createMemoryAdapter();
  let provider;

  async function signIn(request, answer) {
    const { params } = await provider.interactionDetails(request, answer);
    const grant = new provider.Grant({ accountId: params.login_hint, clientId: params.client_id });
    grant.addOIDCScope("openid");
    grant.addResourceScope(AUDIENCE, "orders");
    const result = { login: { accountId: params.login_hint }, consent: { grantId: await grant.save() } };
    await provider.interactionFinished(request, answer, result);
  }

  /** Signs with a new key from now on. Sessions and refresh tokens stay. */
  function rotate() {
    keys.unshift(newKey());
    provider = new Provider(control.url, {
      adapter,
      jwks: { keys: [...keys] },
      cookies: { keys: ["of this test"] },
      clients: [
        {
          client_id: "page",
          token_endpoint_auth_method: "none",
          grant_types: ["authorization_code", "refresh_token"],
          redirect_uris: [`${site}/signed-in`],
        },
      ],
      routes: { userinfo: "/userinfo" },
      clientBasedCORS: (_, origin) => origin === site,
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub }) }),
      issueRefreshToken: () => true,
      ttl: { AccessToken: () => control.tokenLifeS, Grant: 900, IdToken: 900, Interaction: 900, RefreshToken: 900, Session: 900 },
      features: {
        devInteractions: { enabled: false },
        resourceIndicators: {
          enabled: !isOpaque,
          defaultResource: () => AUDIENCE,
          useGrantedResource: () => true,
          getResourceServerInfo: () => ({ scope: "orders", accessTokenFormat: "jwt" }),
        },
      },
    });
  }

  const control = { tokenLifeS: 900, isAway: false, rotate };
  control.url = await listen((request, answer) => {
    if (control.isAway) request.socket.destroy();
    else if (request.url.startsWith("/interaction/")) signIn(request, answer);
    else provider.callback()(request, answer);
  });
  rotate();
  return control;
}
