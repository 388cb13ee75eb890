import { hash } from "node:crypto";
import { readClaims } from "../connection/credentials.ts";
import type { Nkey } from "../connection/nkey.ts";

/** The claims common to all NATS JWTs. Times are seconds since the epoch. */
interface Claims {
  /** The public key of the JWT's subject. */
  readonly sub: string;
  readonly name: string;
  readonly aud?: string;
  readonly iat?: number;
  readonly exp?: number | undefined;
}

const user = { subs: -1, data: -1, payload: -1 };

/** Explicit "unlimited" values, because the broker treats a limit that a JWT omits as zero. */
export const NO_LIMITS = {
  user,
  account: { ...user, imports: -1, exports: -1, wildcards: true, conn: -1, leaf: -1 },
  storage: { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 },
};

/** A JWT as ADR-14 of NATS describes it. The same claims give the same text. */
export function signJwt(issuer: Nkey, claims: Claims, nats: object): string {
  const body = {
    iat: Math.floor(Date.now() / 1_000),
    ...claims,
    iss: issuer.publicKey,
    nats: { version: 2, ...nats },
  };
  const jti = hash("sha256", JSON.stringify(body));
  const text = [
    { typ: "JWT", alg: "ed25519-nkey" },
    { jti, ...body },
  ]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  return `${text}.${issuer.sign(text)}`;
}

/** A JWT's issue time in seconds since the epoch, or 0 if the text is not a JWT. */
export function issuedAt(jwt: string): number {
  return readClaims(jwt)?.iat ?? 0;
}

/** A `.creds` file that every NATS client reads. */
export function credentialsText(jwt: string, seed: string): string {
  return `-----BEGIN NATS USER JWT-----
${jwt}
------END NATS USER JWT------

What follows is secret: it lets a process log in as this user.

-----BEGIN USER NKEY SEED-----
${seed}
------END USER NKEY SEED------
`;
}
