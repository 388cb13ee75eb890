import { X509Certificate } from "node:crypto";
import {
  AuthorizationError,
  UserAuthenticationExpiredError,
  connect,
  type ConnectionOptions,
  type NatsConnection,
  type Server,
} from "@nats-io/transport-node";
import { MeshError, backoffMs, defined, isMeshError, settledWithin, sleep } from "@plexus/core";
import { withEnvironment, type AccessOptions } from "./options.ts";
import { prepareLogin, readClaims, type Login } from "./credentials.ts";
import { DEFAULT_PORT, firstContact, notAdmitted, type Contact } from "./first-contact.ts";
import { isSeed } from "./nkey.ts";
import { stampOf, type Renewable } from "./option-file.ts";
import { identityCheck, prepareTls, type TlsMaterial } from "./tls.ts";

export interface LinkOptions extends AccessOptions {
  /** Server URLs without credentials. If any of them is `tls://`, TLS is required for all. */
  servers: readonly string[];
  name: string;
  timeoutMs: number;
  /** The JetStream domain that stores the mesh. Default: the server's own domain. */
  domain?: string;
  /** The environment variables that fill in missing options. Default: the process's environment. */
  environment?: Readonly<Record<string, string>>;
}

/** The credentials that a connection presented at its last login. */
interface Shown {
  /** A value that changes when the credential files change. */
  readonly mark: string;
  readonly account: string | undefined;
  /** When the JWT or certificate expires, in milliseconds since the epoch, or Infinity. */
  readonly endsAt: number;
  /** True if the next login may present other credentials even though no file has changed. */
  readonly changing: boolean;
  /** True if the login ends when the credentials expire. False if the broker's auth callout may have set a different expiry. */
  readonly decidesEnd: boolean;
}

const SAME_BROKER_TRIES = 8; // attempts to reach the same broker behind a load balancer
const PING_INTERVAL_MS = 5_000; // the client leaves a hung broker after two unanswered pings
const RECONNECT_WAIT_MS = 250;
/** A JWT above this size may exceed the broker's default max_control_line. The rest of a login takes about 400 bytes. */
const LONG_JWT_BYTES = 3_600;
const MAX_REFUSED_WAIT_MS = 10_000;
const SLOW_MS = 600; // if connecting takes longer, a separate probe finds out what is wrong
const CONTACT_MS = 1_000;
const MIN_DIAL_MS = 1_000;
const MAX_DIAL_MS = 5_000;
const ONE_OF_SEVERAL_MS = 2_000; // dial timeout per server if there are several

/** Connects to a broker, and explains why the broker refuses this process. The NATS client reconnects itself, with these settings. */
export class Dialer {
  readonly #options: LinkOptions;
  readonly #login: Login;
  readonly #tls: Renewable<TlsMaterial> | undefined;
  readonly #handshakeFirst: boolean;
  readonly #settings: ConnectionOptions;
  readonly #files: readonly string[];
  readonly #shown = new WeakMap<NatsConnection, () => Shown>();
  /** The TLS names of servers that the cluster has announced by IP address. */
  readonly #tlsNames = new Map<string, string>();
  #stamps = "";
  #refusals = 0;

  /**
   * Throws `INVALID_INPUT` for unusable options.
   * @param failed is called with the error if a file cannot be read again for a reconnection
   */
  constructor(options: LinkOptions, failed: (error: Error) => void) {
    const access = withEnvironment(options, options.environment);
    const onError = (error: unknown): void => failed(error as Error);
    this.#options = options;
    this.#login = prepareLogin(access, onError);
    this.#files = [access.creds, access.nkey, access.tls?.cert, access.tls?.key].filter(isPath);
    const demanded =
      access.tls !== undefined || options.servers.some((server) => /^tls:/i.test(server));
    this.#tls = demanded ? prepareTls(access.tls ?? {}, onError) : undefined;
    this.#handshakeFirst = access.tls?.handshakeFirst === true;
    const tls = demanded ? { handshakeFirst: this.#handshakeFirst } : undefined;
    this.#settings = {
      servers: [...options.servers],
      name: options.name,
      maxReconnectAttempts: -1,
      pingInterval: PING_INTERVAL_MS,
      noAsyncTraces: true,
      ignoreAuthErrorAbort: true,
      reconnectDelayHandler: () => this.#pauseMs(),
      ...defined({ inboxPrefix: access.inboxPrefix }),
      ...(tls === undefined
        ? {}
        : { tls, reconnectToServer: ([next]) => this.#prepareTlsFor(next, tls) }),
    };
  }

  /**
   * Connects, and retries until `timeoutMs` while the broker may just not be up yet. Throws `UNAUTHORIZED` or `NOT_CONNECTED`, immediately
   * if waiting cannot help.
   */
  async connect(): Promise<NatsConnection> {
    const { servers, timeoutMs } = this.#options;
    const giveUpAt = performance.now() + timeoutMs;
    for (;;) {
      const leftMs = Math.ceil(giveUpAt - performance.now());
      const longest = servers.length > 1 ? ONE_OF_SEVERAL_MS : MAX_DIAL_MS;
      const timeout = Math.min(Math.max(MIN_DIAL_MS, leftMs), longest);
      const dialing = this.#dial({ timeout });
      const early = (await settledWithin(dialing, SLOW_MS)) ? await settled(dialing) : undefined;
      if (early?.connection) return this.#keepServers(early.connection);
      const obstacle = await this.obstacle();
      const final = obstacle !== undefined && !obstacle.retryable;
      const outcome = early ?? (final ? undefined : await settled(dialing));
      if (outcome?.connection) return this.#keepServers(outcome.connection);
      if (final || performance.now() + RECONNECT_WAIT_MS >= giveUpAt) {
        dialing.then((late) => late.close()).catch(() => undefined);
        throw obstacle ?? this.#noServer([outcome?.error as Error]);
      }
      await sleep(RECONNECT_WAIT_MS);
    }
  }

  /** Opens a second connection with the current credentials, preferably to the same broker, where both see the same message order. */
  async connectBeside(old: NatsConnection): Promise<NatsConnection> {
    this.#noteTlsNames(old);
    const servers = [...new Set([old.getServer(), ...this.#options.servers.map(hostAndPort)])];
    for (let tries = 1; ; tries++) {
      const next = await this.#dial({ servers, noRandomize: true, timeout: MAX_DIAL_MS }).catch(
        async (error: unknown) => {
          throw (await this.obstacle()) ?? error;
        },
      );
      const sameAccount = this.shown(next).account === this.shown(old).account;
      const sameBroker = next.info?.server_id === old.info?.server_id;
      if (sameAccount && (sameBroker || tries === SAME_BROKER_TRIES))
        return this.#keepServers(next);
      await next.close();
      if (sameAccount) continue;
      throw this.#otherAccount();
    }
  }

  /** Opens a second connection to another broker of the same cluster. Throws if none accepts this process right now. */
  async connectElsewhere(old: NatsConnection): Promise<NatsConnection> {
    this.#noteTlsNames(old);
    const { cluster, server_id: broker, connect_urls: announced = [] } = old.info ?? {};
    // Try the current address last of the configured ones, as it may be a load balancer. Announced addresses may be unreachable.
    const given = shuffled(this.#options.servers.map(hostAndPort));
    const others = given.filter((server) => server !== old.getServer());
    const servers = [...new Set([...others, ...given, ...shuffled(announced)])];
    const timeout = servers.length > 1 ? ONE_OF_SEVERAL_MS : MAX_DIAL_MS;
    const next = await this.#dial({ servers, noRandomize: true, timeout });
    const sameAccount = this.shown(next).account === this.shown(old).account;
    const { info } = next;
    if (sameAccount && info?.cluster === cluster && info?.server_id !== broker) {
      return this.#keepServers(next);
    }
    await next.close();
    if (!sameAccount) throw this.#otherAccount();
    throw new MeshError("NOT_CONNECTED", `${next.getServer()} is no other broker of ${cluster}`);
  }

  /** True if credentials come from files. */
  get hasFiles(): boolean {
    return this.#files.length > 0;
  }

  /** Rereads the credential files if any has changed, and returns whether one had. */
  async readChangedFiles(): Promise<boolean> {
    const stamps = (await Promise.all(this.#files.map(stampOf))).join();
    if (stamps === this.#stamps) return false;
    this.#stamps = stamps;
    if (!this.#login.changing) this.#login.authenticate();
    this.#tls?.renew();
    return true;
  }

  /** True if the credential files have changed since this connection logged in. */
  outdated(connection: NatsConnection): boolean {
    return this.shown(connection).mark !== this.#mark();
  }

  shown(connection: NatsConnection): Shown {
    return this.#shown.get(connection)!();
  }

  /** Why no server accepts this process right now, or undefined if one does. The error is `retryable` if one may later. */
  async obstacle(): Promise<MeshError | undefined> {
    const contacts = await Promise.allSettled(
      this.#options.servers.map((server) => this.contact(server)),
    );
    if (contacts.some(({ status }) => status === "fulfilled")) return undefined;
    const errors = contacts.map((one) => (one as PromiseRejectedResult).reason as MeshError);
    const [first] = errors;
    const final = errors.every((error) => isMeshError(error) && !error.retryable);
    if (!final) return this.#noServer(errors);
    if (errors.length === 1) return first;
    const code = errors.every((error) => error.code === first!.code)
      ? first!.code
      : "NOT_CONNECTED";
    const text = `No NATS server lets this process in. ${[...new Set(errors.map(({ message }) => message))].join(" ")}`;
    return new MeshError(code, text, { cause: first, retryable: false });
  }

  /** Tests the login on one server, and disconnects again. */
  contact(server: string): Promise<Contact> {
    return firstContact({
      server,
      tls: this.#tls?.last,
      handshakeFirst: this.#handshakeFirst,
      login: this.#login,
      timeoutMs: CONTACT_MS,
    });
  }

  /** Converts the broker's refusal of a reconnection into a mesh error. Returns undefined for any other error. */
  refusal(error: Error): MeshError | undefined {
    const refused =
      error instanceof AuthorizationError ||
      error instanceof UserAuthenticationExpiredError ||
      /revoked|maximum .*connections/i.test(error.message);
    if (!refused) return undefined;
    this.#refusals += 1;
    return notAdmitted(this.#login, error.message, error);
  }

  /** Resets the reconnection back-off after the broker has accepted this process. */
  admitted(): void {
    this.#refusals = 0;
  }

  async #dial(settings: ConnectionOptions): Promise<NatsConnection> {
    let shown: Shown;
    const authenticator = (nonce?: string): never => {
      const given = this.#login.authenticate(nonce);
      shown = this.#showing(given?.jwt);
      return given as never;
    };
    const connection = await connect({ ...this.#settings, ...settings, authenticator });
    this.#shown.set(connection, () => shown);
    return connection;
  }

  #noteTlsNames(connection: NatsConnection): void {
    for (const { listen, tlsName } of connection.getServers()) {
      if (tlsName) this.#tlsNames.set(listen, tlsName);
    }
  }

  #otherAccount(): MeshError {
    const text = `The new credentials (${this.#login.describe()}) are of another account. Restart the process to move it there.`;
    return new MeshError("INVALID_INPUT", text);
  }

  #showing(jwt: string | undefined): Shown {
    const { exp, iss, nats } = readClaims(jwt ?? "") ?? {};
    const cert = this.#tls?.last.cert;
    const certEndsAt = cert ? Date.parse(new X509Certificate(cert).validTo) : Infinity;
    const leadsToCallout = nats?.bearer_token === true || nats?.pub?.deny?.[0] === ">";
    return {
      mark: this.#mark(),
      account: nats?.issuer_account ?? iss,
      endsAt: Math.min(exp ? exp * 1_000 : Infinity, certEndsAt),
      decidesEnd: jwt !== undefined && !leadsToCallout,
      changing: this.#login.changing === true,
    };
  }

  #mark(): string {
    return `${this.#login.mark?.()} ${this.#tls?.last.cert}`;
  }

  /** The delay before the next reconnection attempt, which grows exponentially while the broker refuses the login. */
  #pauseMs(): number {
    const jitterMs = Math.random() * RECONNECT_WAIT_MS;
    const backoff = { firstMs: RECONNECT_WAIT_MS, maxMs: MAX_REFUSED_WAIT_MS };
    return backoffMs(backoff, this.#refusals + 1) + jitterMs;
  }

  /** Updates the TLS options before each attempt: files may be renewed, and the client checks a bare IP's certificate as "localhost". */
  #prepareTlsFor(next: Server | undefined, tls: object): null {
    const name = next ? next.tlsName || (this.#tlsNames.get(next.listen) ?? next.hostname) : "";
    Object.assign(tls, this.#tls?.renew(), { checkServerIdentity: identityCheck(name) });
    return null;
  }

  /** Restores the configured servers, because the client forgets those that were down when it first connected. */
  #keepServers(connection: NatsConnection): NatsConnection {
    const known = connection.getServers().map(({ listen }) => listen);
    const missing = this.#options.servers.map(hostAndPort).filter((one) => !known.includes(one));
    if (missing.length > 0) connection.setServers([...known, ...missing]);
    return connection;
  }

  #noServer(errors: readonly (Error | undefined)[]): MeshError {
    const { servers } = this.#options;
    const reasons = errors.map((error, i) => {
      const message = error?.message ?? "it does not answer";
      return message.replace(`${servers[i]}: `, "").replace(/\.$/, "");
    });
    const why = [...new Set(reasons)].join("; ");
    const jwtBytes = this.#login.mark?.().length ?? 0;
    const tooLong =
      jwtBytes > LONG_JWT_BYTES
        ? ` A server also hangs up on a login that exceeds its max_control_line, by default 4096 bytes, and this user's JWT has ${jwtBytes}. Raise that limit, or give the permissions to a scoped signing key.`
        : "";
    const text = `No NATS server answers at ${servers.join(", ")} (${why}). Start one, or set PLEXUS_SERVERS.${tooLong}`;
    return new MeshError("NOT_CONNECTED", text, { cause: errors[0] });
  }
}

interface Outcome {
  readonly connection?: NatsConnection;
  readonly error?: unknown;
}

function settled(dialing: Promise<NatsConnection>): Promise<Outcome> {
  return dialing.then(
    (connection) => ({ connection }),
    (error: unknown) => ({ error }),
  );
}

function isPath(option: unknown): option is string {
  return typeof option === "string" && !option.includes("-----") && !isSeed(option);
}

/** Shuffles servers, so that the processes that leave one broker spread over the others. */
function shuffled(servers: readonly string[]): string[] {
  return servers
    .map((server) => ({ server, lot: Math.random() }))
    .toSorted((a, b) => a.lot - b.lot)
    .map(({ server }) => server);
}

function hostAndPort(server: string): string {
  const { hostname, port } = new URL(server);
  return `${hostname}:${port === "" ? DEFAULT_PORT : port}`;
}
