import { MeshError, defined } from "@plexus/core";
import { wrongVariable } from "../../base/environment.ts";

/** An authenticator's answer to the broker's challenge: the credential fields of NATS' `CONNECT`. */
export interface BrokerCredentials {
  readonly user?: string;
  readonly pass?: string;
  readonly auth_token?: string;
  readonly nkey?: string;
  readonly sig?: string;
  readonly jwt?: string;
}

/** Called for each connection and reconnection, with the nonce that the broker wants signed. */
export type Authenticator = (nonce?: string) => BrokerCredentials | undefined;

/** A file's path or its contents. Bytes, and text with the format's markers, are contents. Any other string is a path. */
export type FileOption = string | Uint8Array;

/** TLS settings for verifying the broker and identifying this process. Giving this object, even empty, makes TLS mandatory. */
export interface TlsOptions {
  /** The CA certificates to trust instead of the system's, as a path or PEM text. Default: PLEXUS_TLS_CA. */
  readonly ca?: FileOption;
  /** This process's client certificate, as a path or PEM text. Default: PLEXUS_TLS_CERT. */
  readonly cert?: FileOption;
  /** The unencrypted private key of `cert`, as a path or PEM text. Default: PLEXUS_TLS_KEY. */
  readonly key?: FileOption;
  /** Set this for servers that begin with the TLS handshake (`handshake_first`). Default: true if PLEXUS_TLS_FIRST=1. */
  readonly handshakeFirst?: boolean;
}

/** The credentials with which a process logs in to the broker. Use only one method. */
export interface Credentials {
  /** The user name. Default: PLEXUS_USER. */
  readonly user?: string;
  /** The user's password. Default: PLEXUS_PASSWORD. */
  readonly password?: string;
  /** An authentication token. Default: PLEXUS_TOKEN. */
  readonly token?: string;
  /** A credentials file as `nsc` writes it (a JWT with its key), as a path or the file's contents. Default: PLEXUS_CREDS. */
  readonly creds?: FileOption;
  /** A user's nkey seed, as a path or the seed itself. Default: PLEXUS_NKEY. */
  readonly nkey?: FileOption;
  /** A function that supplies the credentials for each login. */
  readonly authenticator?: Authenticator;
}

/** The credentials, TLS settings and inbox prefix with which a process connects to a broker. */
export interface AccessOptions extends Credentials {
  readonly tls?: TlsOptions;
  /**
   * The subject prefix under which this process receives answers, so that a user's permissions can be limited to `<prefix>.>`. Default:
   * PLEXUS_INBOX_PREFIX, else `_INBOX.<mesh>`.
   */
  readonly inboxPrefix?: string;
}

type Environment = Readonly<Record<string, string | undefined>>;

/** Each option's names in `connect`, in the environment and on the command line, for error messages. */
export const OPTION_NAMES = {
  creds: "creds (PLEXUS_CREDS, --creds)",
  nkey: "nkey (PLEXUS_NKEY, --nkey)",
  identity: "identity (PLEXUS_IDENTITY, --identity)",
  ca: "tls.ca (PLEXUS_TLS_CA, --tlsca)",
  cert: "tls.cert (PLEXUS_TLS_CERT, --tlscert)",
  key: "tls.key (PLEXUS_TLS_KEY, --tlskey)",
  handshakeFirst: "tls.handshakeFirst (PLEXUS_TLS_FIRST=1, --tlsfirst)",
  inboxPrefix: "inboxPrefix (PLEXUS_INBOX_PREFIX, --inbox-prefix)",
} as const;

/** Every variable that says where the broker is, and as whom to connect. */
export const CONNECTION_VARIABLES = [
  "PLEXUS_SERVERS",
  "PLEXUS_USER",
  "PLEXUS_PASSWORD",
  "PLEXUS_TOKEN",
  "PLEXUS_CREDS",
  "PLEXUS_NKEY",
  "PLEXUS_IDENTITY",
  "PLEXUS_TLS_CA",
  "PLEXUS_TLS_CERT",
  "PLEXUS_TLS_KEY",
  "PLEXUS_TLS_FIRST",
  "PLEXUS_INBOX_PREFIX",
] as const;

const EXCLUSIVE = ["creds", "nkey", "authenticator"] as const;

/** The effective credentials: the given options take precedence over those in the server's URL. */
export function chooseCredentials(given: Credentials, inUrl: Credentials): Credentials {
  const { user, password, token, creds, nkey, authenticator } = given;
  const own = defined({ user, password, token, creds, nkey, authenticator });
  return EXCLUSIVE.some((way) => own[way] !== undefined) ? own : { ...inUrl, ...own };
}

/** Fills in missing options from the environment. Empty variables count as unset. */
export function withEnvironment(
  options: AccessOptions,
  environment: Environment = process.env,
): AccessOptions {
  const from = (name: string): string | undefined => environment[name] || undefined;
  const { tls } = options;
  const ownPair = tls?.cert !== undefined || tls?.key !== undefined;
  const completed = defined({
    ca: tls?.ca ?? from("PLEXUS_TLS_CA"),
    cert: ownPair ? tls.cert : from("PLEXUS_TLS_CERT"),
    key: ownPair ? tls.key : from("PLEXUS_TLS_KEY"),
    handshakeFirst: tls?.handshakeFirst ?? flag("PLEXUS_TLS_FIRST", from("PLEXUS_TLS_FIRST")),
  });
  const wanted = tls !== undefined || Object.keys(completed).length > 0;
  return defined({
    ...credentials(options, from),
    tls: wanted ? completed : undefined,
    inboxPrefix: options.inboxPrefix ?? from("PLEXUS_INBOX_PREFIX"),
  });
}

/** Takes the login method from the options or from the environment, never from both. */
function credentials(
  options: Credentials,
  from: (name: string) => string | undefined,
): Credentials {
  const given = chooseCredentials(options, {});
  const named = Object.keys(given).length > 0;
  const chosen: Credentials = named
    ? given
    : defined({
        user: from("PLEXUS_USER"),
        token: from("PLEXUS_TOKEN"),
        creds: from("PLEXUS_CREDS"),
        nkey: from("PLEXUS_NKEY"),
      });
  assertOneAuthMethod(chosen);
  const password = chosen.password ?? from("PLEXUS_PASSWORD");
  return chosen.user === undefined || password === undefined ? chosen : { ...chosen, password };
}

function assertOneAuthMethod(chosen: Credentials): void {
  const ways = Object.keys(chosen).filter((way) => way !== "password");
  if (ways.length < 2 || !EXCLUSIVE.some((way) => chosen[way] !== undefined)) return;
  throw new MeshError(
    "INVALID_INPUT",
    `There are several ways to log in to the broker: ${ways.join(" and ")}. Keep one of them.`,
  );
}

function flag(variable: string, text: string | undefined): true | undefined {
  if (text === undefined || /^(?:0|false|no|off)$/i.test(text)) return undefined;
  if (/^(?:1|true|yes|on)$/i.test(text)) return true;
  throw wrongVariable(variable, text, "1 or 0");
}
