import { isIP, connect as dialTcp, type Socket } from "node:net";
import { connect as startTls, type PeerCertificate, type TLSSocket } from "node:tls";
import { MeshError } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { OPTION_NAMES } from "./options.ts";
import type { Login } from "./credentials.ts";
import { certificateReason, identityCheck, type TlsMaterial } from "./tls.ts";

/** The address and settings for a test login to one server. */
export interface Approach {
  /** The server's URL, as `nats://host:port`. */
  readonly server: string;
  /** If undefined, TLS is used only when the server requires or offers it. */
  readonly tls: TlsMaterial | undefined;
  readonly handshakeFirst: boolean;
  readonly login: Login;
  readonly timeoutMs: number;
}

/** The result of a successful test login. */
export interface Contact {
  readonly tls: { readonly protocol: string; readonly validTo: string } | undefined;
}

interface Info {
  readonly nonce?: string;
  readonly tls_required?: boolean;
  readonly tls_available?: boolean;
  readonly tls_verify?: boolean;
}

export const DEFAULT_PORT = 4222;
const TOO_MANY = /maximum .*connections/i;
const UNTRUSTED = new Set([
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "CERT_UNTRUSTED",
]);

/**
 * Logs in to one server over a raw socket, then disconnects. The NATS client reports neither why TLS failed after the handshake nor what a
 * server said before hanging up. Throws a `MeshError` with a remedy, which is `retryable` if the server may just not be up yet.
 */
export async function firstContact(approach: Approach): Promise<Contact> {
  const { hostname, port } = new URL(approach.server);
  const host = hostname.replace(/^\[|\]$/g, "");
  const at = { host, port: port === "" ? DEFAULT_PORT : Number(port) };
  const visit = new ContactAttempt(approach, at);
  const timer = setTimeout(() => visit.giveUp(), approach.timeoutMs);
  try {
    return await visit.login();
  } finally {
    clearTimeout(timer);
    visit.leave();
  }
}

class ContactAttempt {
  readonly #approach: Approach;
  readonly #host: string;
  readonly #port: number;
  readonly #failed = Promise.withResolvers<never>();
  #socket: Socket | undefined;
  #encrypted = false;
  /** True if the server requires a client certificate. */
  #verifies = false;
  #stage: "dial" | "greeting" | "handshake" | "login" = "dial";

  constructor(approach: Approach, { host, port }: { host: string; port: number }) {
    this.#approach = approach;
    this.#host = host;
    this.#port = port;
    this.#failed.promise.catch(() => undefined);
  }

  async login(): Promise<Contact> {
    const { handshakeFirst, tls, login } = this.#approach;
    let socket: Socket = this.#use(dialTcp({ host: this.#host, port: this.#port }));
    await this.#once(socket, "connect");
    if (handshakeFirst) socket = await this.#encrypt(socket);
    this.#stage = "greeting";
    const greeting = await this.#line(socket);
    const info = readInfo(greeting);
    if (info === undefined) {
      throw this.#refusal(`it is not a NATS server; it says "${greeting.slice(0, 40).trim()}"`);
    }
    this.#verifies = info.tls_verify === true;
    const offered = info.tls_required === true || info.tls_available === true;
    if (tls !== undefined && !offered && !handshakeFirst) {
      throw this.#refusal(
        "the server speaks no TLS, which a tls:// address or a tls option demands; no credentials were sent. Set up TLS there, or use nats:// without tls options",
      );
    }
    if (offered && !handshakeFirst) socket = await this.#encrypt(socket);
    this.#stage = "login";
    const answer = this.#line(socket);
    const hello = { verbose: false, pedantic: false, protocol: 1, lang: "plexus", version: "0" };
    const who = login.authenticate(info.nonce);
    socket.write(`CONNECT ${JSON.stringify({ ...hello, ...who })}\r\nPING\r\n`);
    const said = await answer;
    if (said.startsWith("-ERR"))
      throw this.#turnedAway(
        said
          .slice(4)
          .replace(/['\r\n]/g, "")
          .trim(),
      );
    return { tls: "encrypted" in socket ? describeTls(socket as TLSSocket) : undefined };
  }

  giveUp(): void {
    const silent =
      this.#stage === "dial"
        ? "no process answers"
        : `it takes connections and says nothing: is it the port for clients? A server that begins with TLS needs ${OPTION_NAMES.handshakeFirst}`;
    this.#failed.reject(this.#away(silent));
  }

  leave(): void {
    this.#socket?.destroy();
  }

  #use<S extends Socket>(socket: S): S {
    this.#socket = socket;
    socket.on("error", (error: NodeJS.ErrnoException) => this.#failed.reject(this.#explain(error)));
    socket.on("close", () => this.#failed.reject(this.#explain(undefined)));
    return socket;
  }

  async #encrypt(socket: Socket): Promise<TLSSocket> {
    this.#stage = "handshake";
    this.#encrypted = true;
    socket.removeAllListeners("error").removeAllListeners("close"); // the TLS socket reports these from now on
    const { ca, cert, key } = this.#approach.tls ?? {};
    const encrypted = this.#use(
      startTls({
        socket,
        ...(isIP(this.#host) ? {} : { servername: this.#host }),
        checkServerIdentity: identityCheck(this.#host),
        ...(ca === undefined ? {} : { ca }),
        ...(cert === undefined ? {} : { cert, key }),
      }),
    );
    await this.#once(encrypted, "secureConnect");
    return encrypted;
  }

  #once(socket: Socket, event: string): Promise<void> {
    const happened = new Promise<void>((resolve) => socket.once(event, resolve));
    return Promise.race([happened, this.#failed.promise]);
  }

  /** Reads from the server up to the end of a line. */
  #line(socket: Socket): Promise<string> {
    const line = new Promise<string>((resolve) => {
      let text = "";
      const read = (data: Buffer): void => {
        text += data.toString("latin1");
        if (!text.includes("\n")) return;
        socket.off("data", read);
        socket.pause();
        resolve(text);
      };
      socket.on("data", read);
      socket.resume();
    });
    return Promise.race([line, this.#failed.promise]);
  }

  #explain(error: NodeJS.ErrnoException | undefined): MeshError {
    const { code = "", message = "the server closed the connection" } = error ?? {};
    const { cert: own } = this.#approach.tls ?? {};
    if (UNTRUSTED.has(code)) {
      const why = `its certificate comes from an authority that is not trusted here (${code}). Name that authority's certificate in ${OPTION_NAMES.ca}`;
      return this.#refusal(why, error);
    }
    if (code === "CERT_HAS_EXPIRED") {
      return this.#refusal("its certificate has expired. Renew it on the server", error);
    }
    if (code === "CERT_NOT_YET_VALID") {
      return this.#refusal("its certificate is not valid yet. Compare the clocks", error);
    }
    if (code === "ERR_TLS_CERT_ALTNAME_INVALID") {
      const { cert } = error as { cert?: PeerCertificate };
      const names = cert?.subjectaltname ?? String(cert?.subject?.CN ?? "another name");
      const why = `its certificate is not for ${this.#host}, but for ${names}. Use one of those in the address`;
      return this.#refusal(why, error);
    }
    if (code === "ENOTFOUND") return this.#away(`the name ${this.#host} does not resolve`, error);
    if (code === "ECONNREFUSED") return this.#away("connection refused", error);
    // Under TLS 1.3 the server judges the client's certificate only after the handshake.
    if (this.#encrypted && (this.#verifies || /certificate/i.test(message))) {
      const why =
        own === undefined
          ? `it demands a client certificate. Name one in ${OPTION_NAMES.cert} and ${OPTION_NAMES.key}`
          : `it refused the client certificate in ${OPTION_NAMES.cert}: ${certificateReason(message)}`;
      return new MeshError("UNAUTHORIZED", this.#text(why), { cause: error });
    }
    if (this.#stage === "handshake") {
      const plain = this.#approach.handshakeFirst && /wrong version number/i.test(message);
      const why = plain
        ? `it does not begin with TLS. Leave out ${OPTION_NAMES.handshakeFirst}`
        : `TLS failed: ${message}`;
      return this.#refusal(why, error);
    }
    return this.#away(message, error);
  }

  /** The error for a server that answered the login with `-ERR`. */
  #turnedAway(said: string): MeshError {
    const known = /authori[sz]ation|authentication/i.test(said) || TOO_MANY.test(said);
    return known ? notAdmitted(this.#approach.login, said) : this.#refusal(said);
  }

  #refusal(why: string, cause?: Error): MeshError {
    return new MeshError("NOT_CONNECTED", this.#text(why), { retryable: false, cause });
  }

  #away(why: string, cause?: Error): MeshError {
    return new MeshError("NOT_CONNECTED", this.#text(why), { cause });
  }

  #text(why: string): string {
    return `${this.#approach.server}: ${why}.`;
  }
}

/** Converts the broker's refusal of a login into a mesh error, based on the broker's text. */
export function notAdmitted(login: Login, said: string, cause?: Error): MeshError {
  if (TOO_MANY.test(said)) {
    const text = `The broker allows no more connections (${said}). Close some, or raise max_connections of the server or the account.`;
    return new MeshError("LIMIT_EXCEEDED", text, { cause });
  }
  const text = `The broker refused the credentials (${login.describe()}): ${said}.`;
  return new MeshError("UNAUTHORIZED", text, { cause });
}

function readInfo(line: string): Info | undefined {
  const json = /^INFO\s+(\{.*\})\s*$/im.exec(line)?.[1];
  return json === undefined ? undefined : ifReadable(() => JSON.parse(json) as Info);
}

function describeTls(socket: TLSSocket): Contact["tls"] {
  const { valid_to: validTo } = socket.getPeerCertificate();
  return { protocol: socket.getProtocol() ?? "TLS", validTo };
}
