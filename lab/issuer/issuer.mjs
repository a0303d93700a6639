// An OpenID Connect provider for tests. It prints its URL, and exits when standard input is closed.
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";

const { default: Provider } = await import(createRequire(process.argv[1] + "/").resolve("oidc-provider"));
const server = createServer().listen(0, "127.0.0.1");
// The default of 5 s equals the polling interval of the device flow, so a poll could meet a closing connection.
server.keepAliveTimeout = 0;
await once(server, "listening");
const url = `http://127.0.0.1:${server.address().port}`;

const publicClient = (client_id) => ({
  client_id, token_endpoint_auth_method: "none", redirect_uris: [], response_types: [],
  grant_types: ["urn:ietf:params:oauth:grant-type:device_code", "refresh_token"],
});
// Like a tenant of Entra ID with its defaults, these may not use the device flow.
const codeClient = (client_id, authentication) => ({
  client_id, ...authentication, application_type: "native", grant_types: ["authorization_code", "refresh_token"],
  redirect_uris: ["http://127.0.0.1/callback", ...process.argv.slice(2)],
});
const provider = new Provider(url, {
  clients: [
    publicClient("pgctl"),
    publicClient("other"),
    publicClient("minimal"),
    codeClient("browser", { token_endpoint_auth_method: "none" }),
    codeClient("confidential", { token_endpoint_auth_method: "client_secret_post", client_secret: "s3cret +/%" }),
    { client_id: "daemon", client_secret: "s3cret +/%", redirect_uris: [], response_types: [], grant_types: [] },
  ],
  issueRefreshToken: () => true, // as Keycloak and Entra ID do, without prompt=consent
  features: {
    deviceFlow: { enabled: true },
    introspection: { enabled: true, allowedPolicy: () => true },
    revocation: { enabled: true },
    resourceIndicators: {
      enabled: true,
      useGrantedResource: () => true,
      getResourceServerInfo: (_, audience) => ({ audience, scope: "openid", accessTokenFormat: "jwt" }),
    },
  },
});
// Like Glewlwyd 2.7.5, it gives this client no new ID token when it renews the access token.
provider.use(async (context, next) => {
  await next();
  if (context.oidc?.client?.clientId === "minimal" && context.oidc.params?.refresh_token) delete context.body.id_token;
});
server.on("request", provider.callback());
console.log("issuer " + url);
process.stdin.on("end", () => process.exit()).resume();
