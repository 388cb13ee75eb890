import { connect } from "@nats-io/transport-node";
import { startBroker } from "@plexus/testing";
import { createSeed, readSeed, signJwt } from "@plexus/mesh/accounts";

interface Request {
  readonly user_nkey: string;
  readonly server_id: { readonly id: string };
  readonly connect_opts: { readonly auth_token?: string };
}

/**
 * Starts a broker, and the service that it asks about each login (ADR-26 of NATS).
 * @param admit for how many seconds a token lets its user in; undefined: not at all
 */
export async function startCallout(admit: (token: string | undefined) => number | undefined) {
  await using stack = new AsyncDisposableStack();
  const issuer = readSeed(createSeed("account"), "account");
  const config = {
    accounts: {
      AUTH: { users: [{ user: "callout", password: "secret" }] },
      APP: { jetstream: "enabled" },
    },
    authorization: {
      auth_callout: { issuer: issuer.publicKey, account: "AUTH", auth_users: ["callout"] },
    },
  };
  const { url } = stack.use(await startBroker({ config }));
  const service = await connect({ servers: url, user: "callout", pass: "secret" });
  stack.defer(() => service.close());
  service.subscribe("$SYS.REQ.USER.AUTH", {
    callback: (_error, message) => {
      const body = Buffer.from(message.string().split(".")[1]!, "base64url").toString();
      const request = (JSON.parse(body) as { nats: Request }).nats;
      const sub = request.user_nkey;
      const seconds = admit(request.connect_opts.auth_token);
      const claims = { type: "user", subs: -1, data: -1, payload: -1 };
      const verdict =
        seconds === undefined
          ? { error: "unknown token" }
          : {
              jwt: signJwt(
                issuer,
                { sub, name: "guest", aud: "APP", exp: Math.floor(Date.now() / 1_000) + seconds },
                claims,
              ),
            };
      const answer = { type: "authorization_response", ...verdict };
      message.respond(signJwt(issuer, { sub, name: "", aud: request.server_id.id }, answer));
    },
  });
  await service.flush();
  return Object.assign(stack.move(), { url });
}
