import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { nkeys } from "@nats-io/transport-node";
import { agent, entity, journal, state, topic } from "@plexus/core";
import { startBroker, type Broker } from "@plexus/testing";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { freePort } from "../../../../../test/support/free-port.ts";
import { silent } from "../../../../../test/support/mesh.ts";
import { createOperator, type Operator } from "../../../../../test/support/operator.ts";
import { connect } from "../../mesh.ts";
import type { ConnectOptions } from "../../connect-options.ts";

const Echo = agent("echo", { capabilities: { echo: { input: z.unknown(), output: z.unknown() } } });
const common = { log: silent, http: false, timeout: "2s" } as const;

let folder: string;
let operator: Operator;
let broker: Broker;
let files = 0;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "plexus-creds-"));
  operator = createOperator();
  broker = await startBroker({ config: operator.config });
});
afterAll(async () => {
  await broker[Symbol.asyncDispose]();
  rmSync(folder, { recursive: true });
});

const write = (content: string | Uint8Array): string => {
  const path = join(folder, `file-${files++}`);
  writeFileSync(path, content);
  return path;
};

const enter = (options: ConnectOptions) => connect({ servers: broker.url, ...common, ...options });

describe("credentials as nsc writes them", () => {
  test("let a process in, by path or as contents", async () => {
    const creds = operator.user("alice");
    for (const given of [write(creds), creds, Buffer.from(creds)]) {
      await using mesh = await enter({ creds: given });
      expect(mesh.connected).toBe(true);
    }
  });

  test.each([
    ["with Windows line ends", (text: string) => text.replaceAll("\n", "\r\n")],
    ["with a byte order mark", (text: string) => `\uFEFF${text}`],
    ["without their comments", (text: string) => text.replaceAll(/^[*N].*\n/gm, "")],
  ])("are read %s", async (_, change) => {
    await using mesh = await enter({ creds: write(change(operator.user("bob"))) });
    expect(mesh.connected).toBe(true);
  });

  test("in UTF-16 are refused with the cause", async () => {
    const creds = write(Buffer.from(`\uFEFF${operator.user("bob")}`, "utf16le"));
    await expect(enter({ creds })).rejects.toThrow(`${creds} is not in UTF-8`);
  });

  test("come from PLEXUS_CREDS, unless the program names others", async () => {
    vi.stubEnv("PLEXUS_CREDS", write(operator.user("carol")));
    onTestFinished(() => void vi.unstubAllEnvs());
    await using mesh = await enter({});
    expect(mesh.connected).toBe(true);
    await expect(enter({ user: "u", password: "p" })).rejects.toThrow(/refused.*\(user u\)/);
    await expect(enter({ servers: broker.url.replace("//", "//u:p@") })).rejects.toThrow(/user u/);
    vi.stubEnv("PLEXUS_NKEY", "/else/where");
    await expect(enter({})).rejects.toThrow(/several ways.*creds and nkey/);
  });

  test("that have expired are refused with the date, at once", async () => {
    const path = write(operator.user("dave", { expiresInS: -3600 }));
    const startedMs = performance.now();
    const failed = enter({ creds: path, timeout: "20s" });
    await expect(failed).rejects.toMatchObject({ code: "UNAUTHORIZED" });
    await expect(failed).rejects.toThrow(new RegExp(`user dave of .*${path}, which expired at 20`));
    expect(performance.now() - startedMs).toBeLessThan(10_000);
  });

  test("are read again when the broker has ended the connection", async () => {
    const path = write(operator.user("erin", { expiresInS: 2 }));
    await using mesh = await enter({ creds: path });
    await mesh.host(Echo, { echo: (input) => input });
    writeFileSync(path, "half a fi"); // it is just being written
    await expect.poll(() => mesh.connected).toBe(false);
    writeFileSync(path, operator.user("erin"));
    await expect.poll(() => mesh.connected).toBe(true);
    await expect
      .poll(() =>
        mesh
          .get(Echo)
          .echo(1)
          .catch(() => 0),
      )
      .toBe(1);
  });
});

describe("nkeys", () => {
  const pair = nkeys.createUser();
  const seed = new TextDecoder().decode(pair.getSeed());

  test("let a process in, by path or as the seed itself, with a newline behind it or not", async () => {
    const authorization = { users: [{ nkey: pair.getPublicKey() }] };
    await using server = await startBroker({ config: { authorization } });
    for (const nkey of [seed, `${seed}\n`, write(`${seed}\r\n`), write(`# mine\n${seed}`)]) {
      await using mesh = await connect({ servers: server.url, ...common, nkey });
      expect(mesh.connected).toBe(true);
    }
    const other = new TextDecoder().decode(nkeys.createUser().getSeed());
    await expect(connect({ servers: server.url, ...common, nkey: other })).rejects.toMatchObject({
      code: "UNAUTHORIZED",
    });
  });

  test("of the wrong kind, and other files that are none, are refused by name and without their contents", async () => {
    const account = new TextDecoder().decode(nkeys.createAccount().getSeed());
    const refusals: [ConnectOptions, RegExp][] = [
      [{ nkey: write(account) }, /^nkey \(.*--nkey\) .*file-\d+: it is the seed of an account/],
      [{ nkey: account }, /^nkey \(.*--nkey\): it is the seed of an account/],
      [{ nkey: write(pair.getPublicKey()) }, /it is a public key; the seed is needed/],
      [{ nkey: write(operator.user("x")) }, /it holds credentials; name it in creds/],
      [{ creds: write(seed) }, /it holds an nkey seed and no JWT; name it in nkey/],
      [{ creds: write(operator.user("x").replace(/SU[A-Z2-7]{50,}/, seed)) }, /does not belong/],
      [{ creds: write("") }, /the file is empty/],
      [{ creds: "" }, /it names no file/],
      [{ creds: "/no/such.creds" }, /^creds .*PLEXUS_CREDS.* \/no\/such\.creds: there is no such/],
      [{ nkey: folder }, /it is a folder/],
    ];
    for (const [options, text] of refusals) {
      const failed = enter(options).catch((error: unknown) => error as Error);
      expect(await failed).toMatchObject({ code: "INVALID_INPUT" });
      expect(await failed).toMatchObject({ message: expect.stringMatching(text) as string });
      expect(((await failed) as Error).message).not.toMatch(/S[A-Z2-7]{30}/);
    }
  });
});

const failing = (): never => {
  throw new Error("no vault");
};

test("an authenticator of one's own is asked for each connection", async () => {
  const authorization = { users: [{ user: "u", password: "p" }] };
  await using server = await startBroker({ config: { authorization } });
  let asked = 0;
  const authenticator = () => {
    asked += 1;
    return { user: "u", pass: "p" };
  };
  await using mesh = await connect({ servers: server.url, ...common, authenticator });
  await server.restart();
  await expect.poll(() => asked).toBeGreaterThan(1);
  await expect.poll(() => mesh.connected).toBe(true);
  await expect(
    connect({ servers: server.url, ...common, authenticator: failing }),
  ).rejects.toMatchObject({ code: "UNAUTHORIZED" });
});

test("a password that the broker no longer takes is told once, calls fail with it, and the old one helps", async () => {
  const port = await freePort();
  const started = (password: string) =>
    startBroker({ port, config: { authorization: { users: [{ user: "u", password }] } } });
  const lines: string[] = [];
  const log = {
    ...silent,
    error: (fields: object) => void lines.push(String((fields as { err?: Error }).err?.message)),
  };
  const first = await started("one");
  const options = { servers: first.url, user: "u", password: "one", ...common, log };
  await using mesh = await connect(options);
  await mesh.host(Echo, { echo: (input) => input });
  await first[Symbol.asyncDispose]();
  const early = mesh.get(Echo).echo(1); // waits for the broker
  {
    await using refusing = await started("two");
    expect(refusing.port).toBe(port);
    await expect(early).rejects.toMatchObject({ code: "UNAUTHORIZED", retryable: false });
    await expect(mesh.get(Echo).echo(1)).rejects.toThrow(/refused the credentials \(user u\)/);
    await new Promise((resolve) => setTimeout(resolve, 1_500)); // it goes on trying
    expect(lines).toHaveLength(1);
  }
  await using last = await started("one");
  expect(last.port).toBe(port);
  await expect.poll(() => mesh.connected).toBe(true);
  await expect
    .poll(() =>
      mesh
        .get(Echo)
        .echo(2)
        .catch(() => 0),
    )
    .toBe(2);
});

test("whatever a revoked process does, it is told that the broker refuses it", async () => {
  const port = await freePort();
  const started = (password: string) =>
    startBroker({ port, config: { authorization: { users: [{ user: "u", password }] } } });
  const Desk = agent("desk", {
    capabilities: { settle: { input: z.number(), output: z.number(), durable: true } },
  });
  const Ticks = topic("ticks", { schema: z.number() });
  const Fills = topic("fills", { schema: z.number(), durable: true });
  const Ledger = journal("ledger", { events: { booked: z.number() } });
  const Limits = state("limits", { schema: z.number() });
  const Counter = entity("counter", {
    state: z.number(),
    initial: 0,
    events: {},
    fold: {},
    commands: { read: { input: z.void(), output: z.number() } },
  });
  const first = await started("one");
  await using mesh = await connect({ servers: first.url, user: "u", password: "one", ...common });
  const limits = mesh.state(Limits);
  await limits.set("a", 1);
  await mesh.host(Counter, { read: (_, context) => context.state });
  await mesh.get(Counter, "a").read();
  const task = await mesh.submit(Desk, "settle", 1);
  const early = task.result(); // waits for an agent
  early.catch(() => undefined);
  await first[Symbol.asyncDispose]();
  await using refusing = await started("two");
  expect(refusing.port).toBe(port);
  await expect(mesh.get(Desk).settle(1)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  const attempts = {
    publish: () => mesh.publish(Ticks, 1),
    store: () => mesh.publish(Fills, 1),
    append: () => mesh.journal(Ledger).append("a", { type: "booked", data: 1 }),
    subscribe: () => mesh.subscribe(Ticks, () => undefined),
    submit: () => mesh.submit(Desk, "settle", 2),
    result: () => task.result(),
    list: () => mesh.tasks.list(),
    read: () => limits.get("a"),
    write: () => limits.set("a", 2),
    lock: () => mesh.lock("a", { intent: "try" }),
    command: () => mesh.get(Counter, "a").read(),
    host: () => mesh.host(Echo, { echo: (input) => input }),
  };
  const startedMs = performance.now();
  const told = Object.entries(attempts).map(async ([name, attempt]) => {
    const code = await attempt().then(
      () => "done",
      (error: unknown) => (error as { code?: string }).code,
    );
    return [name, code];
  });
  const expected = Object.keys(attempts).map((name) => [name, "UNAUTHORIZED"]);
  expect(await Promise.all(told)).toEqual(expected);
  expect(performance.now() - startedMs).toBeLessThan(10_000); // less than any of them waits for a broker
});

test.runIf(process.getuid?.() !== 0)("a file that may not be read is refused", async () => {
  const path = write(operator.user("x"));
  chmodSync(path, 0);
  await expect(enter({ creds: path })).rejects.toThrow(/this process may not read it/);
});
