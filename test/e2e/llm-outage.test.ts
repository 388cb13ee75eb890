import { agent, topic } from "@plexus/core";
import type { DeploymentSpec, Message } from "@plexus/llm";
import { expect, test } from "vitest";
import { z } from "zod";
import { Provider } from "../conformance/provider.ts";
import { useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const PATIENTLY = { timeout: 30_000 };
const durable = { retry: { attempts: 2, first: "10ms", max: "10ms" } } as const;
const Prompts = topic("prompts", { schema: z.string(), durable: true });
const Desk = agent("desk", {
  capabilities: { ask: { on: Prompts, output: z.void(), durable } },
});

/** Tasks of a listener that ask a model. The provider fails the prompt "poison", and all prompts while it is down. */
async function setUp(
  streams = false,
  earlier: readonly Message[] = [],
  spec: Partial<DeploymentSpec> = { breaker: { reset: "10ms" } },
) {
  const server = await models.server();
  const provider = { isDown: false };
  server.always(({ messages }) =>
    provider.isDown || JSON.stringify(messages).includes("poison")
      ? { kind: "status", status: 500 }
      : undefined,
  );
  const deployments = [deployment(server, spec)];
  const llm = await models.open({ groups: { default: { deployments } } });
  const mesh = await meshes.join();
  /** The attempt of each failed execution. */
  const failures: number[] = [];
  const attempts = new Set<number>();
  await mesh.host(Desk, {
    async ask(prompt, { attempt }) {
      attempts.add(attempt);
      const request = { messages: [...earlier, { role: "user", text: prompt } as const] };
      try {
        await (streams ? llm.stream("desk", request).answer : llm.generate("desk", request));
      } catch (error) {
        failures.push(attempt);
        throw error;
      }
    },
  });
  const ask = async (prompt: string) => (await mesh.submit(Desk, "ask", prompt)).result();
  return { server, provider, llm, failures, attempts, ask };
}

test.each([
  ["a lone task", ["a"], 0, false],
  ["a lone task that streams", ["a"], 0, true],
  ["tasks that make the breaker's trials", ["a", "b", "c"], 0, false],
  ["a task behind a breaker that earlier answers keep closed", ["a"], 30, false],
])("an outage uses up no attempt of %s", async (_, prompts, answered, streams) => {
  const desk = await setUp(streams);
  for (let i = 0; i < answered; i++) await desk.llm.generate("desk", `earlier ${i}`);
  desk.provider.isDown = true;
  const done = Promise.all(prompts.map(desk.ask));
  done.catch(() => undefined); // awaited below
  await expect.poll(() => desk.failures.length, PATIENTLY).toBeGreaterThan(3 * prompts.length);
  expect(new Set(desk.failures)).toEqual(new Set([1]));
  desk.provider.isDown = false;
  await done;
});

const GREETING: Message[] = [
  { role: "user", text: "Hello." },
  { role: "assistant", text: "How can I help?" },
];

test.each([
  ["a call", false, []],
  ["a stream", true, []],
  ["a conversation", false, GREETING],
])("an outage that ends just before a probe uses up no attempt of %s", async (_, ...how) => {
  const desk = await setUp(...how);
  // These answers keep the breaker closed, so that each execution ends with a probe.
  for (let i = 0; i < 30; i++) await desk.llm.generate("desk", `earlier ${i}`);
  let failuresInOutage = 0;
  desk.server.always(({ messages }) => {
    if (JSON.stringify(messages).includes("Say OK")) failuresInOutage ||= desk.failures.length;
    return failuresInOutage === 0 ? { kind: "status", status: 500 } : undefined;
  });
  await desk.ask("a");
  expect(desk.failures).toEqual([1]);
});

test("an outage uses up no attempt if other calls open the breaker during an answered probe", async () => {
  await using provider = await Provider.start();
  provider.treat = ({ step }) => (step === "probe" ? "hold" : 500);
  const breaker = { minimumCalls: 2, reset: "2s" } as const;
  const desk = await setUp(false, GREETING, { breaker, baseUrl: `${provider.url}/work` });
  const done = desk.ask("piece-a");
  await expect.poll(() => provider.of("", "probe"), PATIENTLY).toHaveLength(1);
  let others = 0;
  const other = () => desk.llm.generate("desk", `piece-${others++}`).catch(({ code }) => code);
  await expect.poll(other, PATIENTLY).toBe("BREAKER_OPEN");
  provider.treat = () => undefined;
  await done;
  expect(desk.attempts).toEqual(new Set([1]));
});

test("a breaker that one prompt has opened for itself gives that prompt no further request", async () => {
  const desk = await setUp(false, [], { breaker: { minimumCalls: 3, reset: "1m" } });
  await expect(desk.ask("poison")).rejects.toMatchObject({ code: "MODEL_FAILED" });
  const sent = desk.server.calls.filter((call) => JSON.stringify(call).includes("poison"));
  expect(sent).toHaveLength(6);
});

test.each([
  ["three times an attempt without an outage", false, 6],
  ["once more after an outage", true, 7],
])("a prompt that makes the provider fail is sent %s", async (_, isDown, requests) => {
  const desk = await setUp();
  for (let i = 0; i < 30; i++) await desk.llm.generate("desk", `earlier ${i}`);
  let sent = 0;
  desk.server.always(({ messages }) => {
    if (isDown && desk.failures.length === 0) return { kind: "status", status: 500 };
    if (!JSON.stringify(messages).includes("poison")) return undefined;
    sent++;
    return { kind: "status", status: 500 };
  });
  await expect(desk.ask("poison")).rejects.toMatchObject({ code: "MODEL_FAILED" });
  expect(sent).toBe(requests);
});

test("a prompt that fails after an outage uses up its attempts, although no probe is answered", async () => {
  const desk = await setUp(false, [], { breaker: { minimumCalls: 3, reset: "200ms" } });
  desk.server.always(({ messages }) => {
    const isRefusedProbe = desk.failures.length >= 3 && JSON.stringify(messages).includes("Say OK");
    return { kind: "status", status: isRefusedProbe ? 400 : 500 };
  });
  await expect(desk.ask("poison")).rejects.toMatchObject({ code: "MODEL_FAILED" });
});

test("tasks whose own prompts make the provider fail use up their attempts", async () => {
  const desk = await setUp();
  const ends = await Promise.allSettled(["poison 1", "poison 2"].map(desk.ask));
  for (const end of ends) expect(end).toMatchObject({ reason: { code: "MODEL_FAILED" } });
}, 90_000);

test("a task whose answers all break off after billed reasoning uses up its attempts", async () => {
  const desk = await setUp(true);
  const events = [{ choices: [{ index: 0, delta: { reasoning_content: "Let me think." } }] }];
  desk.server.always(() => ({ kind: "exact", events }));
  await expect(desk.ask("a")).rejects.toMatchObject({ details: { kind: "stream" } });
});
