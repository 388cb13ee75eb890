import { connect, nkeys } from "@nats-io/transport-node";
import { startBroker } from "@plexus/testing";
import { signJwt } from "./operator.ts";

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
  const issuer = nkeys.createAccount();
  const config = {
    accounts: {
      AUTH: { users: [{ user: "callout", password: "secret" }] },
      APP: { jetstream: "enabled" },
    },
    authorization: {
      auth_callout: { issuer: issuer.getPublicKey(), account: "AUTH", auth_users: ["callout"] },
    },
  };
  const { url } = stack.use(await startBroker({ config }));
  const service = await connect({ servers: url, user: "callout", pass: "secret" });
  stack.defer(() => service.close());
  service.subscribe("$SYS.REQ.USER.AUTH", {
    callback: (_error, message) => {
      const body = Buffer.from(message.string().split(".")[1]!, "base64url").toString();
      const request = (JSON.parse(body) as { nats: Request }).nats;
      const user = nkeys.fromPublic(request.user_nkey);
      const seconds = admit(request.connect_opts.auth_token);
      const claims = { type: "user", subs: -1, data: -1, payload: -1 };
      const verdict =
        seconds === undefined
          ? { error: "unknown token" }
          : { jwt: signJwt(issuer, user, "guest", claims, seconds, "APP") };
      const answer = { type: "authorization_response", ...verdict };
      message.respond(signJwt(issuer, user, "", answer, undefined, request.server_id.id));
    },
  });
  await service.flush();
  return Object.assign(stack.move(), { url });
}
