import { randomUUID } from "node:crypto";
import { nkeys } from "@nats-io/transport-node";

type KeyPair = ReturnType<typeof nkeys.createUser>;

/** A broker in operator mode, as managed NATS is, and the credentials of its users. */
export interface Operator {
  /** For `startBroker({ config })`. */
  readonly config: Record<string, unknown>;
  /** Contents of a `.creds` file as `nsc` writes it. */
  user(name: string, options?: UserOptions): string;
}

interface UserOptions {
  /** From now on. */
  readonly expiresInS?: number;
  readonly permissions?: { readonly pub?: object; readonly sub?: object; readonly resp?: object };
}

const UNLIMITED = { subs: -1, data: -1, payload: -1 };

/** Makes an operator, its system account and an account that may use JetStream. @param limits of that account */
export function createOperator(limits: object = {}): Operator {
  const operator = nkeys.createOperator();
  const [system, account] = [nkeys.createAccount(), nkeys.createAccount()];
  const own = { ...UNLIMITED, imports: -1, exports: -1, wildcards: true, conn: -1, leaf: -1 };
  const storage = { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };
  const accountJwt = (key: KeyPair, name: string, all: object): string =>
    signJwt(operator, key, name, { type: "account", limits: all });
  return {
    config: {
      operator: signJwt(operator, operator, "synthetic", { type: "operator" }),
      system_account: system.getPublicKey(),
      resolver: "MEMORY",
      resolver_preload: {
        [system.getPublicKey()]: accountJwt(system, "SYS", own),
        [account.getPublicKey()]: accountJwt(account, "APP", { ...own, ...storage, ...limits }),
      },
    },
    user(name, { expiresInS, permissions = {} } = {}) {
      const user = nkeys.createUser();
      const claims = { type: "user", pub: {}, sub: {}, ...permissions, ...UNLIMITED };
      const jwt = signJwt(account, user, name, claims, expiresInS);
      const seed = new TextDecoder().decode(user.getSeed());
      return `-----BEGIN NATS USER JWT-----\n${jwt}\n------END NATS USER JWT------\n
************************* IMPORTANT *************************
NKEY Seed printed below can be used to sign and prove identity.
-----BEGIN USER NKEY SEED-----\n${seed}\n------END USER NKEY SEED------\n
*************************************************************\n`;
    },
  };
}

/** A JWT as ADR-14 of NATS describes it. */
export function signJwt(
  issuer: KeyPair,
  subject: KeyPair,
  name: string,
  nats: object,
  expiresInS?: number,
  aud?: string,
): string {
  const now = Math.floor(Date.now() / 1_000);
  const claims = {
    jti: randomUUID(),
    iat: now,
    aud,
    iss: issuer.getPublicKey(),
    sub: subject.getPublicKey(),
    name,
    ...(expiresInS === undefined ? {} : { exp: now + expiresInS }),
    nats: { version: 2, ...nats },
  };
  const parts = [{ typ: "JWT", alg: "ed25519-nkey" }, claims];
  const text = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  return `${text}.${Buffer.from(issuer.sign(new TextEncoder().encode(text))).toString("base64url")}`;
}
