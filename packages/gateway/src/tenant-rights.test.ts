import { createHmac } from "node:crypto";
import { agent, currentWork, entity, state, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../../test/support/gateway.ts";
import { jsonOf, serve } from "../../../test/support/http.ts";

const meshes = useGateways();
const Visit = z.object({ clinic: z.string() });
const Visits = topic("visits.{clinic}", { schema: Visit, durable: true });
const Beds = state("beds", { schema: z.number() });
const Chart = entity("chart", {
  partitions: 1,
  state: z.null(),
  initial: null,
  events: { noted: z.null() },
  fold: { noted: () => null },
  commands: { read: { input: z.null(), output: z.string() } },
});
const offered = { agents: ["chart"], topics: [Visits], publishes: [Visits], states: [Beds] };
const perTenant = { "topic:visits": "clinic", "state:beds": "key", "entity:chart": "key" };
const nothing = { agents: [], topics: [], states: [] };

async function hostClinics() {
  const mesh = await meshes.join();
  await mesh.host(Chart, { read: () => "healthy" });
  for (const clinic of ["east", "west"]) await mesh.publish(Visits, { clinic });
  for (const key of ["east", "east/icu", "eastern", "west"]) await mesh.state(Beds).set(key, 1);
  return mesh;
}

/** The statuses with which a gateway answers a caller who reads a clinic's events, beds and chart. */
async function statuses(url: string, headers: Record<string, string>, clinic: string) {
  const command = {
    method: "POST",
    headers: { ...headers, "content-type": "application/json" },
    body: JSON.stringify({ key: `${clinic}/7`, input: null }),
  };
  const answers = await Promise.all([
    fetch(`${url}/topics/visits/last?clinic=${clinic}`, { headers }),
    fetch(`${url}/states/beds/${clinic}`, { headers }),
    fetch(`${url}/agents/chart/read`, command),
  ]);
  return answers.map(({ status }) => status);
}

test.each([
  ["topic:visits", "clinic", { topics: ["*"] }],
  ["topic:visits", "clinic", { topics: ["visits"], perTenant: { "topic:visits": "ward" } }],
  ["topic:visits", "clinic", { publishes: ["*"] }],
  ["state:beds", "key", { states: ["beds"], allTenants: ["topic:beds"] }],
  ["entity:chart", "key", { agents: ["*"] }],
])(
  "a gateway does not start if a tenant's right to %s says nothing valid",
  async (name, bound, right) => {
    await hostClinics();
    const ways = `perTenant: { "${name}": "${bound}" }, or share the data with allTenants: ["${name}"]`;
    const keys = [testKey("east", { ...nothing, ...right, tenant: "east" }).entry];
    const issuers = [
      { ...nothing, ...right, issuer: "https://id.example.com", tenantClaim: "org" },
    ];
    for (const callers of [{ keys }, { issuers }])
      await expect(meshes.gateway({ ...offered, callers })).rejects.toThrow(ways);
  },
);

test("a bound right reaches its tenant's data, and one that spans tenants reaches all", async () => {
  await hostClinics();
  const east = testKey("east", { tenant: "east", publishes: ["*"], perTenant, allTenants: ["*"] });
  const audit = testKey("audit", { tenant: "audit", allTenants: Object.keys(perTenant) });
  const heard: unknown[] = [];
  const origin = `http://127.0.0.1:${await serve(async (_, body) => (heard.push(JSON.parse(body).data), [200]))}`;
  const callers = { keys: [east.entry, audit.entry] };
  const { url, post } = await meshes.gateway({
    ...offered,
    callers,
    outgoing: { trust: [origin] },
  });
  expect(await statuses(url, east.headers, "east")).toEqual([200, 200, 200]);
  expect(await statuses(url, east.headers, "west")).toEqual([403, 403, 403]);
  expect(await statuses(url, audit.headers, "west")).toEqual([200, 200, 200]);
  expect((await fetch(`${url}/topics/visits/events`, east)).status).toBe(403);
  expect((await jsonOf(fetch(`${url}/states/beds`, east))).keys.toSorted()).toEqual([
    "east",
    "east/icu",
  ]);

  const hook = { url: origin, topic: "visits" };
  expect((await post("/webhooks", hook, east.headers)).status).toBe(403);
  await post("/webhooks", { ...hook, where: { clinic: "east" } }, east.headers);
  const publish = (clinic: string) => post("/topics/visits/events", { clinic }, east.headers);
  expect([(await publish("west")).status, (await publish("east")).status]).toEqual([403, 202]);
  await expect.poll(() => heard, { timeout: 20_000 }).toEqual([{ clinic: "east" }]);
});

test("a token that brings its own tenant is checked at each request", async () => {
  const mesh = await hostClinics();
  const rights = { agents: ["*"], topics: ["*"], states: ["*"], publishes: ["*"] };
  const silent = await meshes.gateway({ ...offered, callers: { tokens: rights } });
  const bound = await meshes.gateway({ ...offered, callers: { tokens: { ...rights, perTenant } } });
  const { token } = await mesh.tokens.issue({ subject: "ida", tenant: "east", scopes: ["*"] });
  const headers = { authorization: `Bearer ${token}` };
  expect(await statuses(silent.url, headers, "east")).toEqual([403, 403, 403]);
  expect((await fetch(`${silent.url}/states/beds`, { headers })).status).toBe(403);
  expect((await silent.post("/topics/visits/events", { clinic: "east" }, headers)).status).toBe(
    403,
  );
  expect(await statuses(bound.url, headers, "east")).toEqual([200, 200, 200]);
  expect(await statuses(bound.url, headers, "west")).toEqual([403, 403, 403]);
});

test("a sender with a tenant's key publishes only that tenant's events", async () => {
  const senders = { lab: { caller: "lab", events: { "*": Visits } } };
  const silent = testKey("lab", { ...nothing, tenant: "east" });
  const starting = meshes.gateway({ senders, callers: { keys: [silent.entry] } });
  await expect(starting).rejects.toThrow('perTenant: { "topic:visits": "clinic" }');
  const { entry, headers } = testKey("lab", { ...nothing, tenant: "east", perTenant });
  const { post } = await meshes.gateway({ senders, callers: { keys: [entry] } });
  const send = async (clinic: string) => (await post("/senders/lab", { clinic }, headers)).status;
  expect([await send("west"), await send("east")]).toEqual([403, 202]);
});

test("a signed sender's events, and the work that they cause, belong to its tenant", async () => {
  const lab = { signature: "github", secret: "s3", events: { "*": Visits } } as const;
  const starting = meshes.gateway({ senders: { lab: { ...lab, tenant: "east" } } });
  await expect(starting).rejects.toThrow(/The sender lab: .*"topic:visits": "clinic"/);
  const { post } = await meshes.gateway({
    senders: {
      lab: { ...lab, tenant: "east", perTenant },
      all: { verify: () => true, events: lab.events, tenant: "audit", allTenants: ["*"] },
    },
  });
  const seen: string[] = [];
  const mesh = await meshes.join();
  const Ward = agent("ward", {
    capabilities: {
      admit: { on: { topic: Visits, from: "all" } },
      bed: { input: z.string(), output: z.number(), durable: true },
    },
  });
  await mesh.host(Ward, {
    admit: async ({ clinic }) => void (await mesh.submit(Ward, "bed", clinic)),
    bed: (clinic) => seen.push(`${clinic} for ${currentWork().tenant}`),
  });
  async function send(sender: string, clinic: string) {
    const mac = createHmac("sha256", lab.secret).update(JSON.stringify({ clinic })).digest("hex");
    const headers = { "x-hub-signature-256": `sha256=${mac}` };
    return (await post(`/senders/${sender}`, { clinic }, headers)).status;
  }
  expect([await send("lab", "west"), await send("lab", "east")]).toEqual([403, 202]);
  expect(await send("all", "west")).toBe(200);
  await expect
    .poll(() => seen.toSorted(), { timeout: 20_000 })
    .toEqual(["east for east", "west for audit"]);
});

test("a sender with a key takes its tenant from that key alone", async () => {
  const senders = { lab: { caller: "lab", events: { "*": Visits }, tenant: "west" } };
  const starting = meshes.gateway({ senders, callers: { keys: [testKey("lab", nothing).entry] } });
  await expect(starting).rejects.toThrow("belong in its entry of callers.keys");
});
