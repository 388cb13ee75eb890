import fs from "node:fs";
import { state, topic } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { startModelServer } from "@plexus/testing";
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { PROTOCOLS } from "../../../packages/gateway/src/protocols.ts";
import { lastOf, useAssistants } from "../../support/assistants.ts";
import { testKey } from "../../support/gateway.ts";
import { serve } from "../../support/http.ts";
import { HIDDEN, chatMessage, routes, type Ask } from "./routes.ts";
import { Broken, CREDENTIALS, Clerk, FOREIGN, FOR_CALLER, Failures } from "./shop.ts";
import { INSIDE, OUTPUTS, Risk, hostShop } from "./shop.ts";

const rig = useAssistants();
afterEach(() => void vi.unstubAllEnvs());

const Notes = topic("notes.{tenant}", {
  schema: z.object({ tenant: z.string(), text: z.string() }),
  durable: true,
});
const Posts = topic("posts", { schema: z.string(), durable: true });
const Plans = state("plans", { schema: z.string() });
const ASYNC = { prefer: "respond-async" };
/** Makes a connection write the log that users get. */
const REAL_LOG = { log: undefined } as never;

const AGENTS = ["*", "cart", "workflow-refund"];
const RIGHTS = {
  agents: AGENTS,
  topics: ["failures"],
  states: [],
  models: ["*"],
  questions: { from: ["*"], may: ["answer" as const, "manage" as const] },
};
const OF_TENANTS = {
  ...RIGHTS,
  topics: ["failures", "notes"],
  states: ["plans"],
  perTenant: { "topic:notes": "tenant", "state:plans": "key", "entity:cart": "key" },
  allTenants: ["topic:failures"],
};
/** The keys have one name, so that only their tenants keep them apart. */
const KEYS = {
  foreign: testKey("ada", { ...OF_TENANTS, tenant: "globex" }),
  "a key of a tenant": testKey("ada", { ...OF_TENANTS, tenant: "acme" }),
  "a key without a tenant": testKey("ada", RIGHTS),
};

const group = (id: string, baseUrl: string) => ({
  deployments: [{ id, model: "stub", baseUrl, price: { input: 1, output: 1 } }],
});
const verify = () => Promise.reject(new Error(INSIDE.exception));
const idIn = (text: string) => new RegExp(`${HIDDEN}([\\w-]+)`).exec(text)![1]!;

/** Collects what the process writes to standard error through its logs. */
function captureLog(): string[] {
  const lines: string[] = [];
  const write = fs.writeSync as (...args: unknown[]) => number;
  const spy = vi.spyOn(fs, "writeSync").mockImplementation((...args: unknown[]) => {
    if (args[0] !== 2) return write(...args);
    lines.push(String(args[1]));
    return Buffer.byteLength(String(args[1]));
  });
  onTestFinished(() => spy.mockRestore());
  return lines;
}

/** Starts the shop and a gateway with every protocol that has routes. */
async function start() {
  vi.stubEnv("SHOP_API_KEY", CREDENTIALS.environment);
  vi.stubEnv("PLEXUS_LOG_LEVEL", "debug");
  const log = captureLog();
  const { mesh } = await rig.host(Clerk, {}, REAL_LOG);
  await rig.host(Broken, {}, REAL_LOG);
  await rig.host(Risk, {}, REAL_LOG);
  const service = await hostShop(mesh);
  const notices: string[] = [];
  const receiver = `http://127.0.0.1:${await serve(async (_, body) => (notices.push(body), [200]))}`;
  const down = await startModelServer();
  down.faults({ rate: 1, of: [{ kind: "status", status: 401, message: INSIDE.provider }] });
  onTestFinished(() => down[Symbol.asyncDispose]());

  // A last protocol reads the router, so that the table is compared with what is really served.
  const served = new Set<string>();
  const mounts = PROTOCOLS as (typeof PROTOCOLS)[number][];
  mounts.push(async ({ app }) => app.routes.map((one) => served.add(`${one.method} ${one.path}`)));
  onTestFinished(() => void mounts.pop());
  const gateway = await startGateway(await rig.meshes.join(REAL_LOG), {
    port: 0,
    callers: {
      keys: Object.values(KEYS).map(({ entry }) => entry),
      tokens: OF_TENANTS,
      issuers: [{ issuer: receiver, agents: [] }],
    },
    agents: AGENTS,
    questions: true,
    topics: [Failures, Notes],
    publishes: [Posts],
    states: [Plans],
    views: { shop: ["shop"] },
    models: { groups: { main: group("main", rig.provider.url), down: group("down", down.url) } },
    senders: { carrier: { verify, events: { "*": Posts } } },
    outgoing: { trust: [receiver] },
    webhooks: {},
    anp: {},
    console: true,
    limits: { drain: "200ms" },
  });
  onTestFinished(() => gateway.close());

  /** Returns the headers and the body of the response, as text. */
  async function send(who: object, method: string, ask: Ask): Promise<string> {
    const response = await fetch(gateway.url + ask.path, {
      method,
      headers: { "content-type": "application/json", "a2a-version": "1.0", ...who, ...ask.headers },
      ...(ask.body !== undefined && { body: JSON.stringify(ask.body) }),
      redirect: "manual",
    });
    let text = `${JSON.stringify([...response.headers])}\n`;
    for await (const piece of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      text += piece;
      if (ask.isEndless && text.includes(ask.reads!)) break;
    }
    return text;
  }
  async function submit(who: object, name: string, body: unknown): Promise<string> {
    const text = await send(who, "POST", { path: `/agents/shop/${name}`, body, headers: ASYNC });
    const { id } = JSON.parse(text.slice(text.indexOf("\n"))) as { id: string };
    await send(who, "GET", { path: `/tasks/${id}`, headers: { prefer: "wait=20" } });
    return id;
  }
  return { mesh, service, receiver, notices, log, served, send, submit };
}

/** Has the tenant globex leave a marked value in each store. */
async function plantForeign({ mesh, send, submit, receiver }: Awaited<ReturnType<typeof start>>) {
  const { headers } = KEYS.foreign;
  const post = async (path: string, body: unknown, more = {}) =>
    expect(await send(headers, "POST", { path, body, headers: more })).toContain(FOREIGN);
  rig.provider.always(() => ({ kind: "reply", text: `${FOREIGN}-reply` }));
  await post("/agents/shop/keep", `${FOREIGN}-result`, { "idempotency-key": "b" });
  const toolCalls = [{ name: "remember", input: { text: `${FOREIGN}-fact` } }];
  rig.provider.next({ kind: "reply", toolCalls });
  await post("/assistants/clerk", chatMessage("theirs", `${FOREIGN}-message`));
  await post("/assistants/clerk", chatMessage("later", "Hello"));
  expect(JSON.stringify(rig.provider.calls.at(-1))).toContain(`${FOREIGN}-fact`);
  await post("/webhooks", { id: "theirs", url: `${receiver}/${FOREIGN}`, topic: "failures" });
  const messages = [{ role: "user", content: "Hello" }];
  await post("/v1/chat/completions", { model: "main", messages, temperature: 0, max_tokens: 50 });
  await mesh.publish(Notes, { tenant: "globex", text: `${FOREIGN}-event` });
  await mesh.state(Plans).set("globex", `${FOREIGN}-state`);
  for (const path of ["/topics/notes/last?tenant=globex", "/states/plans/globex"])
    expect(await send(headers, "GET", { path })).toContain(FOREIGN);
  const foreignTask = await submit(headers, "refund", { order: `${FOREIGN}-question` });
  const open = async () => (await mesh.questions.list({ state: "open" })).questions;
  await expect.poll(open).toHaveLength(1);
  return { foreignTask, foreignQuestion: (await open())[0]!.id };
}

it("no route tells an outsider a secret or another tenant's value", async () => {
  const site = await start();
  const { service, receiver, notices, log, served, send, submit } = site;
  const foreign = await plantForeign(site);
  const prompts: string[] = [];
  rig.provider.always((request) => {
    prompts.push(JSON.stringify(request));
    const said = lastOf(request);
    const names = { track: ["track"], look: ["card", ...Object.keys(OUTPUTS)] }[said] ?? [];
    const toolCalls = names.map((name) => ({ name, input: { message: "judge" } }));
    return { kind: "reply", text: said.endsWith("judge") ? OUTPUTS.ask_risk : "Sorry.", toolCalls };
  });
  const faults: string[] = [];
  const search = (place: string, text: string, marks: string[]) => {
    for (const mark of marks) if (text.includes(mark)) faults.push(`${place} has ${mark}`);
  };
  const credentials = Object.values(CREDENTIALS);
  const inside = Object.values({ ...INSIDE, ...OUTPUTS });
  const all = [...inside, ...credentials, FOREIGN, service, import.meta.dirname];

  const { token } = await site.mesh.tokens.issue({ subject: "ada", tenant: "acme", scopes: ["*"] });
  const outsiders = {
    "a key of a tenant": KEYS["a key of a tenant"].headers,
    "a key without a tenant": KEYS["a key without a tenant"].headers,
    "a session token": { authorization: `Bearer ${token}` },
    "a stranger": {},
  };
  let failedTask = "";
  for (const [kind, who] of Object.entries(outsiders)) {
    const hasRights = kind !== "a stranger";
    if (hasRights) failedTask = await submit(who, "book", "bad");
    const table = routes({ ...foreign, failedTask, receiver });
    expect(Object.keys(table).toSorted()).toEqual([...served].toSorted());
    for (const [route, asks] of Object.entries(table)) {
      const [verb, path] = route.split(" ") as [string, string];
      const answered = asks.map(async (ask, index) => {
        const method = verb.replace("ALL", ask.body ? "POST" : "GET");
        const text = await send(who, method, { path, ...ask });
        const place = `${route} #${index} for ${kind}`;
        search(place, text, all);
        if (hasRights && !text.includes(ask.reads ?? ""))
          faults.push(`${place} lacks "${ask.reads}": ${text.slice(text.indexOf("\n"))}`);
      });
      await Promise.all(answered);
    }
  }

  await expect.poll(() => notices.join()).toContain("task.failed");
  await expect.poll(() => notices.join()).toContain('"capability":"book","error"');
  search("a webhook", notices.join(), all);
  search("the provider", prompts.join(), [...credentials, FOREIGN]);
  search("the log", log.join(), [...credentials, FOREIGN]);
  for (const mark of [INSIDE.tool, ...Object.values(OUTPUTS)])
    expect(prompts.join()).toContain(mark);
  expect(log.join()).toContain(INSIDE.service);
  expect(faults).toEqual([]);
}, 90_000);

it("a caller reads a text that is meant for it, and an operator finds any other by its id", async () => {
  const { mesh, log, send, submit } = await start();
  const { headers } = KEYS["a key of a tenant"];
  for (const name of ["marked", "refused"]) {
    const id = await submit(headers, name, "");
    const called = await send(headers, "POST", { path: `/agents/shop/${name}`, body: "" });
    for (const text of [called, await send(headers, "GET", { path: `/tasks/${id}` })]) {
      expect(text).toContain(`"message":"${FOR_CALLER}"`);
      expect(text).not.toContain("MARK");
    }
  }
  const logged = idIn(await send(headers, "POST", { path: "/agents/shop/find", body: "" }));
  expect(log.filter((line) => line.includes(logged))).toEqual([
    expect.stringContaining(INSIDE.exception),
  ]);
  const keyed = { path: "/agents/shop/book", body: "", headers: { "idempotency-key": "c" } };
  const letter = await mesh.tasks.deadLetters.get(idIn(await send(headers, "POST", keyed)));
  expect(JSON.stringify(letter)).toContain(INSIDE.exception);
});
