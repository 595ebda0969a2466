// A real OpenID provider (`oidc-provider`) on a free port of loopback, with one client that must use PKCE.
//
// In JavaScript:   const { url, clientId, idToken, close } = await startProvider(options);
// As a program:    node provider.mjs OPTIONS_AS_JSON
//                  It prints {"url": ..., "clientId": ...} on one line, and ends when its input does.
//
// Options:
//   modules           target/test-tools/issuers/node_modules, which scripts/test-tools installs
//   redirectUrls      the addresses to which the client may be sent back
//   accounts          claims by account, such as {"ada": {"groups": ["ops"], "email": "ada@example.com"}};
//                     the account is the `sub`, and `email_verified` is true unless it is given
//   lifetimeSeconds   of an ID token (default 3600)
//   clientSecret      makes the client present this secret, by Basic or in the form (default: it has none)
//
// A browser gets a form with the field "Account" and the buttons "Sign in" and "Cancel". Its cookie then signs it in
// again without the form. Without a browser, `await idToken("ada")` or `GET URL/id-token?account=ada` goes through
// the same flow and gives the ID token. The scope `email` adds the address; `groups` always comes.

import { createHash, generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { pathToFileURL, URLSearchParams } from "node:url";

const clientId = "aqueduct";
// The library's own form loads a font from the internet.
const FORM = `<!doctype html><html lang="en"><title>Test provider</title><form method="post">
<label>Account <input name="account"></label><button>Sign in</button><button name="cancel">Cancel</button></form>`;

export async function startProvider({ modules, redirectUrls, accounts, lifetimeSeconds = 3600, clientSecret }) {
  const library = createRequire(join(modules, "/")).resolve("oidc-provider");
  const { default: Provider } = await import(pathToFileURL(library));
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${server.address().port}`;

  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const credentials = clientSecret ? { client_secret: clientSecret } : { token_endpoint_auth_method: "none" };
  const provider = new Provider(url, {
    clients: [{ client_id: clientId, redirect_uris: redirectUrls, ...credentials }],
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    cookies: { keys: [randomUUID()] },
    pkce: { required: () => true },
    features: { devInteractions: { enabled: false } },
    claims: { openid: ["sub", "groups"], email: ["email", "email_verified"], profile: ["name"] },
    // Otherwise only the userinfo endpoint would have these claims.
    conformIdTokenClaims: false,
    ttl: { IdToken: lifetimeSeconds, AccessToken: 3600, Grant: 3600, Interaction: 3600, Session: 3600 },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email_verified: true, ...accounts[sub] }) }),
  });

  async function signIn(request, response) {
    const { params } = await provider.interactionDetails(request, response);
    if (request.method === "GET") return response.setHeader("Content-Type", "text/html").end(FORM);
    const form = new URLSearchParams(await text(request));
    const accountId = form.get("account");
    if (form.has("cancel") || !Object.hasOwn(accounts, accountId)) {
      return provider.interactionFinished(request, response, { error: "access_denied" });
    }
    const grant = new provider.Grant({ accountId, clientId });
    grant.addOIDCScope(params.scope);
    const result = { login: { accountId }, consent: { grantId: await grant.save() } };
    return provider.interactionFinished(request, response, result);
  }

  async function idToken(account) {
    const verifier = randomUUID() + randomUUID();
    const client = { client_id: clientId, redirect_uri: redirectUrls[0] };
    const query = new URLSearchParams({
      ...client,
      response_type: "code",
      scope: "openid email",
      code_challenge: createHash("sha256").update(verifier).digest("base64url"),
      code_challenge_method: "S256",
    });
    const visit = visitor(url);
    const form = await visit(`/auth?${query}`);
    const back = await visit(await visit(form, { method: "POST", body: new URLSearchParams({ account }) }));
    const code = back.searchParams.get("code");
    if (!code) throw new Error(`no code in ${back}`);
    const body = new URLSearchParams({ ...client, grant_type: "authorization_code", code, code_verifier: verifier });
    if (clientSecret) body.set("client_secret", clientSecret);
    const answer = await (await fetch(`${url}/token`, { method: "POST", body })).json();
    if (!answer.id_token) throw new Error(`no ID token in ${JSON.stringify(answer)}`);
    return answer.id_token;
  }

  const standardRoutes = provider.callback();
  server.on("request", async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, url);
    try {
      if (pathname === "/id-token") response.end(await idToken(searchParams.get("account")));
      else if (pathname.startsWith("/interaction/")) await signIn(request, response);
      else await standardRoutes(request, response);
    } catch (error) {
      response.writeHead(500).end(String(error));
    }
  });
  return { url, clientId, idToken, close: () => server.close().closeAllConnections() };
}

/** Returns a function that makes a request with the cookies so far, and gives the address of its redirect. */
function visitor(base) {
  const cookies = new Map();
  return async (address, options) => {
    const headers = { Cookie: [...cookies].map((pair) => pair.join("=")).join("; ") };
    const response = await fetch(new URL(address, base), { ...options, headers, redirect: "manual" });
    for (const line of response.headers.getSetCookie()) cookies.set(...line.split(/[=;]/, 2));
    const body = await response.text();
    if (!response.headers.has("Location")) throw new Error(`${address} answers ${response.status}: ${body}`);
    return new URL(response.headers.get("Location"), base);
  };
}

if (process.argv[1] === import.meta.filename) {
  // The library prints its notices with this, and the first line of the output is for the test.
  console.info = console.error;
  const { url, close } = await startProvider(JSON.parse(process.argv[2]));
  console.log(JSON.stringify({ url, clientId }));
  process.stdin.on("end", close).resume();
}
