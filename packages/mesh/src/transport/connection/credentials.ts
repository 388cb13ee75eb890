import { defined } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import {
  OPTION_NAMES,
  type Authenticator,
  type BrokerCredentials,
  type Credentials,
} from "./options.ts";
import { isSeed, readSeed, type Nkey } from "./nkey.ts";
import { Renewable, readOption, unusable, type OptionText } from "./option-file.ts";

/** The credentials with which this process logs in to the broker. */
export interface Login {
  readonly authenticate: Authenticator;
  /** Describes the credentials for an error message, without revealing secrets. */
  describe(): string;
  /** True if a function supplies the credentials, so that they may differ at each login. */
  readonly changing?: boolean;
  /** For credentials from files, the JWT or public key that was read last. */
  mark?(): string;
}

/** The claims of a user's JWT (ADR-14 of NATS). */
interface UserClaims {
  readonly name?: string;
  readonly sub?: string;
  readonly iss?: string;
  /** The expiry time in seconds since the epoch. */
  readonly exp?: number;
  /** When the JWT was issued, in seconds since the epoch. */
  readonly iat?: number;
  readonly nats?: {
    readonly type?: string;
    readonly bearer_token?: boolean;
    readonly issuer_account?: string;
    readonly pub?: { readonly deny?: readonly string[] };
  };
}

interface CredentialsFile {
  readonly jwt: string;
  readonly claims: UserClaims;
  /** The key that signs the broker's login challenge. Undefined for a bearer token, which needs none. */
  readonly key: Nkey | undefined;
  readonly from: string;
}

const JWT = /-{3,}\s*BEGIN[^\n]*JWT\s*-{3,}\s*([\w.-]+?)\s*-{3,}\s*END/i;
const SEED = /\bS[A-Z2-7]{40,}\b/;

/**
 * Prepares the login. Credential files are read now and again for each connection, so that renewed files take effect. Throws
 * `INVALID_INPUT` for unusable credentials.
 * @param failed is called with the error if a file cannot be read again
 */
export function prepareLogin(
  { user, password, token, creds, nkey, authenticator }: Credentials,
  failed: (error: unknown) => void,
): Login {
  if (authenticator !== undefined) return ownWay(authenticator, failed);
  if (creds !== undefined) {
    const file = new Renewable(() => readCredentials(creds), failed);
    return {
      authenticate: (nonce) => {
        const { jwt, key } = file.renew();
        return { jwt, ...signed(key, nonce) };
      },
      describe: () => describeUser(file.last),
      mark: () => file.last.jwt,
    };
  }
  if (nkey !== undefined) {
    const key = new Renewable(() => readNkey(nkey), failed);
    return {
      authenticate: (nonce) => signed(key.renew(), nonce),
      describe: () => `nkey ${key.last.publicKey}`,
      mark: () => key.last.publicKey,
    };
  }
  const fields = defined({ user, pass: password, auth_token: token });
  return {
    authenticate: () => fields,
    describe: () =>
      user !== undefined ? `user ${user}` : token !== undefined ? "a token" : "none were given",
  };
}

/** Wraps a user's authenticator and catches its errors. A throw would close the connection for good, but a refusal is retried. */
function ownWay(authenticator: Authenticator, failed: (error: unknown) => void): Login {
  return {
    authenticate: (nonce) => {
      try {
        return authenticator(nonce);
      } catch (error) {
        failed(error);
        return undefined;
      }
    },
    describe: () => "what the authenticator gave",
    changing: true,
  };
}

function signed(key: Nkey | undefined, nonce: string | undefined): BrokerCredentials {
  if (key === undefined) return {};
  return { nkey: key.publicKey, ...(nonce === undefined ? {} : { sig: key.sign(nonce) }) };
}

function readNkey(option: NonNullable<Credentials["nkey"]>): Nkey {
  const { text, from } = readOption(OPTION_NAMES.nkey, option, isSeed);
  if (JWT.test(text))
    throw unusable(from, `it holds credentials; name it in ${OPTION_NAMES.creds}`);
  return seedIn({ text, from });
}

function seedIn({ text, from }: OptionText): Nkey {
  const seed = SEED.exec(text)?.[0];
  if (seed === undefined) {
    const isPublic = /^U[A-Z2-7]{55}$/m.test(text.trim());
    throw unusable(
      from,
      isPublic
        ? "it is a public key; the seed is needed, which begins with SU"
        : "it holds no nkey seed (a line that begins with SU)",
    );
  }
  try {
    return readSeed(seed);
  } catch (error) {
    throw unusable(from, (error as Error).message);
  }
}

function readCredentials(option: NonNullable<Credentials["creds"]>): CredentialsFile {
  const source = readOption(
    OPTION_NAMES.creds,
    option,
    (text) => text.includes("-----") || isSeed(text),
  );
  const { text, from } = source;
  const jwt = JWT.exec(text)?.[1];
  if (jwt === undefined) {
    throw unusable(
      from,
      SEED.test(text)
        ? `it holds an nkey seed and no JWT; name it in ${OPTION_NAMES.nkey}`
        : "it holds no credentials as `nsc generate creds` writes them",
    );
  }
  const claims = readClaims(jwt);
  if (claims === undefined) throw unusable(from, "its JWT cannot be read");
  const { type = "user", bearer_token: bearer = false } = claims.nats ?? {};
  if (type !== "user") throw unusable(from, `its JWT is of an ${type}, not of a user`);
  const rest = text.replace(jwt, "");
  const key = bearer && !SEED.test(rest) ? undefined : seedIn({ text: rest, from });
  if (key !== undefined && claims.sub !== key.publicKey) {
    throw unusable(from, "its nkey seed does not belong to its JWT");
  }
  return { jwt, claims, key, from };
}

/** Decodes a JWT's claims. Returns undefined if the text is not a JWT. */
export function readClaims(jwt: string): UserClaims | undefined {
  const body = () => Buffer.from(jwt.split(".")[1] ?? "", "base64url").toString("utf8");
  const claims = ifReadable(() => JSON.parse(body()) as UserClaims | null);
  return typeof claims === "object" && claims !== null ? claims : undefined;
}

function describeUser({ from, claims: { name = "", sub = "", exp } }: CredentialsFile): string {
  const user = `user ${name || sub} of ${from}`;
  if (exp === undefined || exp * 1_000 > Date.now()) return user;
  return `${user}, which expired at ${new Date(exp * 1_000).toISOString()}: renew the file`;
}
