import { Svcm, type ServiceMsg } from "@nats-io/services";
import { createInbox, type NatsConnection } from "@nats-io/transport-node";
import { agent } from "@plexus/core";
import { openPlainLink } from "@plexus/mesh";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { useGateways } from "../../support/gateway.ts";
import { silent } from "../../support/mesh.ts";

// The other side is NATS' own library for services, with the protocol's messages written out.

const t = useGateways();
const Poet = agent("poet", {
  capabilities: {
    words: { input: z.string(), stream: z.string(), output: z.void() },
    shout: { input: z.object({ line: z.string() }), output: z.string() },
  },
});
const ACK = { type: "status", data: "ack" };
const response = (data: unknown) => ({ type: "response", data });

async function offering() {
  await (
    await t.join()
  ).host(Poet, {
    async *words(line) {
      for (const word of line.split(" ")) {
        if (word === "fail") throw new Error("No rhyme");
        yield word;
      }
    },
    shout: ({ line }) => line.toUpperCase(),
  });
  const offer = { words: "poet.words", shout: "poet.shout" };
  return t.gateway({
    synadia: { broker: { servers: t.broker.url }, owner: "acme", offer, heartbeat: "100ms" },
  });
}

async function ask(nats: NatsConnection, name: string, body: string): Promise<unknown[]> {
  const reply = createInbox();
  const messages = nats.subscribe(reply);
  nats.publish(`agents.prompt.plexus.acme.${name}`, body, { reply });
  const got = [];
  for await (const one of messages) {
    if (one.data.length === 0 && !one.headers) break;
    got.push(one.headers?.get("Nats-Service-Error-Code") ?? one.json());
  }
  return got;
}

async function importing(work: (request: ServiceMsg, nats: NatsConnection) => unknown, more = {}) {
  const nats = await t.nats();
  const metadata = { agent: "coder", owner: "ada", protocol_version: "0.3" };
  const service = await new Svcm(nats).add({ name: "agents", version: "1.0.0", metadata });
  service.addEndpoint("prompt", {
    subject: "somewhere.else",
    metadata: { max_payload: "1KB", attachments_ok: "false" },
    handler: (_, request) => void work(request, nats),
  });
  await nats.flush();
  const { mesh } = await t.gateway({
    synadia: { broker: { servers: t.broker.url } },
    import: { synadia: { coder: { agent: "coder", owner: "ada", ...more } } },
  });
  await mesh.agents.waitFor("coder");
  return { mesh, service, prompt: (text: string) => mesh.agents.invoke("coder", "prompt", text) };
}

test("offered capabilities are discovered and send heartbeats; without the option there are none", async () => {
  const nats = await t.nats();
  await t.gateway();
  await expect(nats.request("$SRV.PING.agents")).rejects.toThrow(/no responders/);
  await offering();
  const client = new Svcm(nats).client({ strategy: "count", maxMessages: 2, maxWait: 10_000 });
  const found = await Array.fromAsync(await client.info("agents"));
  const words = found.find(({ description }) => description === "poet.words")!;
  expect(words).toMatchObject({
    metadata: { agent: "plexus", owner: "acme", protocol_version: "0.3" },
    endpoints: [
      { name: "prompt", queue_group: "agents", metadata: { attachments_ok: "false" } },
      { name: "status" },
    ],
  });
  const [beat] = await Array.fromAsync(nats.subscribe("agents.hb.plexus.acme.words", { max: 1 }));
  for (const one of [
    beat!,
    await nats.request(words.endpoints[1]!.subject, "", { timeout: 10_000 }),
  ])
    expect(one.json()).toMatchObject({ instance_id: words.id, interval_s: 0.1 });
});

test("a prompt is acknowledged and answered in chunks; errors have a status", async () => {
  await offering();
  const nats = await t.nats();
  expect(await ask(nats, "words", "a b")).toEqual([ACK, response("a"), response("b")]);
  expect(await ask(nats, "shout", ' {"prompt":"hi","more":1}')).toEqual([ACK, response("HI")]);
  expect(await ask(nats, "words", "a fail")).toEqual([ACK, response("a"), "500"]);
  const [, ...pieces] = (await ask(nats, "shout", '"'.repeat(600_000))) as { data: string }[];
  expect(pieces.map(({ data }) => data).join("")).toHaveLength(600_000);
  for (const wrong of ["", "{", "{}", '{"prompt":"a","attachments":[{}]}'])
    expect(await ask(nats, "words", wrong)).toEqual(["400"]);
});

test("no reply goes to a subject of the broker's own", async () => {
  await offering();
  const nats = await t.nats();
  const watched = nats.subscribe("$TEST.reply");
  nats.publish("agents.prompt.plexus.acme.words", "a", { reply: "$TEST.reply" });
  await ask(nats, "words", "a");
  expect(watched.getReceived()).toBe(0);
});

test.each([
  ["no", {}],
  ["yes to Delete?", { answer: (question: string) => `yes to ${question}` }],
])("an imported agent streams, and its question is answered with %s", async (expected, more) => {
  const { mesh, prompt } = await importing(async (request, nats) => {
    const inbox = createInbox();
    const answers = nats.subscribe(inbox, { max: 1 });
    const query = { type: "query", data: { id: "1", reply_subject: inbox, prompt: "Delete?" } };
    for (const chunk of [ACK, { type: "new" }, response({ text: "Told: " }), query])
      request.respond(JSON.stringify(chunk));
    for await (const one of answers)
      request.respond(JSON.stringify(response(one.json<{ prompt: string }>().prompt)));
    request.respond();
  }, more);
  expect(await Array.fromAsync(mesh.agents.invokeStream("coder", "prompt", "Tidy up"))).toEqual([
    "Told: ",
    expected,
  ]);
  expect(await prompt("Tidy up")).toBe(`Told: ${expected}`);
});

test("an imported agent's refusal, silence, limit and absence have their codes", async () => {
  const { mesh, service, prompt } = await importing(
    (request) => request.string().includes("refuse") && request.respondError(403, "Not you"),
    { idle: "3s" },
  );
  await expect(prompt("refuse")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await expect(prompt("hush")).rejects.toMatchObject({ code: "TIMEOUT" });
  await expect(prompt("x".repeat(2_000))).rejects.toMatchObject({ code: "MESSAGE_TOO_LARGE" });
  await service.stop();
  await expect(prompt("hello")).rejects.toMatchObject({ code: "NO_AGENT" });
  await expect.poll(() => mesh.agents.list("coder")).toEqual([]);
});

test("the connection does not read the credentials of the mesh", async () => {
  vi.stubEnv("PLEXUS_CREDS", "./no-such.creds");
  onTestFinished(() => void vi.unstubAllEnvs());
  await expect(t.join()).rejects.toThrow("no-such.creds");
  await (await openPlainLink({ servers: t.broker.url, name: "plain" }, silent)).close();
});
