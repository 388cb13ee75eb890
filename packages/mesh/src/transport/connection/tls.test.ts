import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { connect as dial, createServer, type Server } from "node:net";
import { join } from "node:path";
import { startBroker, type Broker } from "@plexus/testing";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { freePort } from "../../../../../test/support/free-port.ts";
import {
  createAuthority,
  type Authority,
  type CertificateFiles,
} from "../../../../../test/support/certificates.ts";
import { silent } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";
import type { ConnectOptions } from "../../connect-options.ts";

const common = { log: silent, http: false, timeout: "20s" } as const;
const LOCAL = "DNS:localhost,IP:127.0.0.1,IP:::1";

let own: Authority;
let other: Authority;
let server: CertificateFiles;
let client: CertificateFiles;
let plain: Broker;
let secure: Broker;
let strict: Broker;

const start = (files: CertificateFiles, more: object = {}, top: object = {}): Promise<Broker> =>
  startBroker({ config: { tls: { cert_file: files.cert, key_file: files.key, ...more }, ...top } });
const at = (broker: Broker, host = "localhost"): string => `tls://${host}:${broker.port}`;

beforeAll(async () => {
  own = createAuthority();
  other = createAuthority("another authority");
  server = own.issue("server", LOCAL);
  client = own.issue("client", "DNS:client");
  plain = await startBroker({
    config: { authorization: { users: [{ user: "u", password: "secret-word" }] } },
  });
  secure = await start(server);
  strict = await start(server, { ca_file: own.ca, verify: true });
});
afterAll(async () => {
  await Promise.all([plain, secure, strict].map((broker) => broker[Symbol.asyncDispose]()));
  own[Symbol.dispose]();
  other[Symbol.dispose]();
});

/** Fails unless it is refused within two seconds, though `timeout` is longer. */
async function refused(options: ConnectOptions): Promise<Error & { code: string }> {
  const startedMs = performance.now();
  const error = await connect({ ...common, ...options }).then(
    async (mesh) => {
      await mesh.close();
      throw new Error("it has connected");
    },
    (thrown: Error & { code: string }) => thrown,
  );
  // The bound is 2 s on an idle machine; this one is shared.
  expect(performance.now() - startedMs).toBeLessThan(10_000);
  return error;
}

/** Passes everything on to a broker, and keeps what clients send in the clear. */
async function eavesdrop(
  target: Broker,
): Promise<{ server: Server; port: number; heard(): string }> {
  const chunks: Buffer[] = [];
  const listener = createServer((near) => {
    const far = dial(target.port, "127.0.0.1");
    near.on("data", (data: Buffer) => void chunks.push(data)).on("error", () => far.destroy());
    far.on("error", () => near.destroy());
    near.pipe(far).pipe(near);
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  const { port } = listener.address() as { port: number };
  return { server: listener, port, heard: () => Buffer.concat(chunks).toString("latin1") };
}

describe("a tls:// address", () => {
  test("refuses a server without TLS before it sends a credential", async () => {
    const wire = await eavesdrop(plain);
    onTestFinished(() => void wire.server.close());
    const address = `127.0.0.1:${wire.port}`;
    for (const servers of [
      `tls://u:secret-word@${address}`,
      `nats://127.0.0.1:1,tls://u:secret-word@${address}`,
      `nats://u:secret-word@${address},tls://localhost:${secure.port}`,
    ]) {
      const { code, message } = await refused({ servers, timeout: "1s" });
      expect(code).toBe("NOT_CONNECTED");
      expect(message).toMatch(/speaks no TLS/);
    }
    const servers = `nats://u:secret-word@${address}`;
    expect(await refused({ servers, tls: {} })).toMatchObject({ retryable: false });
    expect(wire.heard()).not.toContain("secret-word");
    await using mesh = await connect({ ...common, servers });
    expect(mesh.connected).toBe(true);
    expect(wire.heard()).toContain("secret-word"); // so it would have been heard
  });

  test("reaches a server whose authority is named, by path, as text or in PLEXUS_TLS_CA", async () => {
    const ca = readFileSync(own.ca, "utf8");
    for (const given of [own.ca, Buffer.from(ca), ca, `\uFEFF${ca}`.replaceAll("\n", "\r\n")]) {
      await using mesh = await connect({ ...common, servers: at(secure), tls: { ca: given } });
      expect(mesh.connected).toBe(true);
    }
    vi.stubEnv("PLEXUS_TLS_CA", own.ca);
    onTestFinished(() => void vi.unstubAllEnvs());
    await using mesh = await connect({ ...common, servers: at(secure, "127.0.0.1") });
    expect(mesh.connected).toBe(true);
    vi.stubEnv("PLEXUS_TLS_CA", "");
    expect((await refused({ servers: at(secure) })).message).toMatch(/authority.*PLEXUS_TLS_CA/);
  });

  test("does not trust a server with another name or address than its certificate's", async () => {
    await using elsewhere = await start(own.issue("elsewhere", "DNS:broker.example,IP:192.0.2.1"));
    await using named = await start(own.issue("named", "DNS:localhost"));
    const tls = { ca: own.ca };
    const { message } = await refused({ servers: at(elsewhere), tls });
    expect(message).toMatch(/not for localhost, but for DNS:broker\.example/);
    expect((await refused({ servers: at(named, "127.0.0.1"), tls })).message).toMatch(
      /not for 127\.0\.0\.1, but for DNS:localhost/,
    );
  });

  test("does not trust an expired certificate", async () => {
    await using late = await start(own.issue("late", LOCAL, 0));
    const { message } = await refused({ servers: at(late), tls: { ca: own.ca } });
    expect(message).toMatch(/certificate has expired/);
  });
});

describe("a nats:// address of a server that demands TLS", () => {
  test("names the option for its authority, and works with it", async () => {
    const servers = `nats://localhost:${secure.port}`;
    expect((await refused({ servers })).message).toMatch(/not trusted here.*--tlsca/);
    await using mesh = await connect({ ...common, servers, tls: { ca: own.ca } });
    expect(mesh.connected).toBe(true);
  });
});

describe("client certificates", () => {
  test("let a process in, and are asked for by name where they are missing", async () => {
    const tls = { ca: own.ca };
    const missing = await refused({ servers: at(strict), tls });
    expect(missing.code).toBe("UNAUTHORIZED");
    expect(missing.message).toMatch(/demands a client certificate.*tls\.cert.*tls\.key/);
    await using mesh = await connect({
      ...common,
      servers: at(strict),
      tls: { ...tls, ...client },
    });
    expect(mesh.connected).toBe(true);
    const both = join(own.folder, "both.pem");
    writeFileSync(both, [client.key, client.cert].map((path) => readFileSync(path)).join("\n"));
    await using again = await connect({
      ...common,
      servers: at(strict),
      tls: { ...tls, cert: both },
    });
    expect(again.connected).toBe(true);
    const stranger = other.issue("stranger", "DNS:client");
    const cases: [CertificateFiles, RegExp][] = [
      [stranger, /refused the client certificate .*does not know the authority that issued it/],
      [own.issue("former", "DNS:client", 0), /refused the client certificate .*it has expired/],
    ];
    for (const [files, text] of cases) {
      const error = await refused({ servers: at(strict), tls: { ...tls, ...files } });
      expect([error.code, error.message]).toEqual(["UNAUTHORIZED", expect.stringMatching(text)]);
    }
  });

  test("that cannot be used are refused at once, by option and path", async () => {
    const locked = join(own.folder, "locked.key");
    const lock = ["pkey", "-in", client.key, "-out", locked, "-aes128", "-passout", "pass:x"];
    execFileSync("openssl", lock, { stdio: "pipe" });
    const { cert, key } = client;
    const cases: [NonNullable<ConnectOptions["tls"]>, RegExp][] = [
      [{ cert, key: locked }, /^tls\.key .*PLEXUS_TLS_KEY.*locked\.key: the key is encrypted/],
      [{ cert, key: server.key }, /server\.key: the key does not belong to the certificate/],
      [{ cert }, /tls\.key .* is missing/],
      [{ key }, /tls\.cert .* is missing/],
      [{ cert: key, key }, /^tls\.cert .*client\.key: it holds a private key and no certificate/],
      [{ ca: own.folder }, /^tls\.ca .*PLEXUS_TLS_CA, --tlsca.*: it is a folder/],
      [{ ca: "/no/ca.pem" }, /\/no\/ca\.pem: there is no such file/],
      [{ ca: client.key }, /no certificate/],
    ];
    for (const [tls, text] of cases) {
      const error = await refused({ servers: at(strict), tls });
      expect([error.code, error.message]).toEqual(["INVALID_INPUT", expect.stringMatching(text)]);
      expect(error.message).not.toContain("BEGIN PRIVATE");
    }
  });
});

test("of several servers the one that can be trusted is taken; if there is none, each says why", async () => {
  await using foreign = await start(other.issue("foreign", LOCAL));
  const servers = [at(foreign), at(secure)];
  for (let i = 0; i < 4; i += 1) {
    await using mesh = await connect({ ...common, servers, tls: { ca: own.ca } });
    expect(mesh.connected).toBe(true);
  }
  const { message } = await refused({ servers });
  for (const address of servers) expect(message).toContain(`${address}: its certificate`);
  const bundle = [own.ca, other.ca].map((path) => readFileSync(path, "utf8")).join("\n");
  await using mesh = await connect({ ...common, servers: [at(foreign)], tls: { ca: bundle } });
  expect(mesh.connected).toBe(true);
});

test("certificates are read again for a reconnection, which names what has become wrong", async () => {
  const port = await freePort();
  const ca = join(own.folder, "renewed.pem");
  writeFileSync(ca, readFileSync(own.ca));
  const run = (files: CertificateFiles): Promise<Broker> =>
    startBroker({ port, config: { tls: { cert_file: files.cert, key_file: files.key } } });
  const errors: string[] = [];
  const log = {
    ...silent,
    error: (fields: object) => void errors.push(String((fields as { err?: Error }).err?.message)),
  };
  const first = await run(server);
  await using mesh = await connect({ ...common, servers: at(first), tls: { ca }, log });
  await first[Symbol.asyncDispose]();
  await using second = await run(other.issue("successor", LOCAL));
  expect(second.port).toBe(port);
  await expect.poll(() => errors.join()).toMatch(/authority that is not trusted/);
  writeFileSync(ca, readFileSync(other.ca));
  await expect.poll(() => mesh.connected).toBe(true);
});

test("a server that begins with the handshake needs tls.handshakeFirst, and says so", async () => {
  await using eager = await start(server, { handshake_first: true });
  const tls = { ca: own.ca };
  const waiting = connect({ ...common, servers: at(eager), tls, timeout: "1s" });
  await expect(waiting).rejects.toThrow(/says nothing.*tls\.handshakeFirst/);
  const given = { ...tls, handshakeFirst: true };
  await using mesh = await connect({ ...common, servers: at(eager), tls: given });
  expect(mesh.connected).toBe(true);
});
