import { state } from "@plexus/core";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../test/support/mesh.ts";
import { deployment, useModels } from "../../../../test/support/models.ts";
import { openModels, type Models, type ModelsOptions } from "../models.ts";
import { readModelCalls } from "./read-calls.ts";
import { callsBucket } from "./record.ts";
import { Redaction } from "./redaction.ts";

const meshes = useMeshes();
const stubs = useModels();
const hello = (models: Models) => models.generate("a", "Hello");

async function logged(options: ModelsOptions, use: (models: Models) => Promise<unknown> = hello) {
  const fleet = await meshes.join();
  const groups = { default: { deployments: [deployment(await stubs.server())] } };
  {
    await using models = await openModels({ fleet, groups, ...options });
    await use(models);
  }
  return readModelCalls(fleet);
}

test("nothing is logged, and no stream is made, unless it is asked for", async () => {
  expect(await logged({})).toEqual([]);
  expect(await callsBucket(await meshes.join()).exists!()).toBe(false);
  await expect(logged({ calls: { redact: ["names" as "emails"] } })).rejects.toThrow(
    /calls.redact takes/,
  );
});

test("answers, cache hits, streams and failures are each one call", async () => {
  const calls = await logged({ calls: { content: true, redact: ["emails"] } }, async (models) => {
    await Array.fromAsync(
      models.stream("streamer", `Write to ada@example.com ${"x".repeat(20_000)}`),
    );
    for (const _ of upTo(60)) await models.generate("a", "Hello", { cache: true });
    await models.generate("a", "Hello", { signal: AbortSignal.abort() }).catch(() => undefined);
  });
  expect(calls).toHaveLength(62);
  expect(calls[0]).toMatchObject({ outcome: "CANCELED", error: expect.any(String) });
  expect(calls.slice(1).filter(({ costUsd }) => costUsd > 0)).toMatchObject([
    { cache: "miss", model: "main", answer: expect.any(String) },
    { agent: "streamer" },
  ]);
  expect(JSON.stringify(calls.at(-1)!.prompt)).toMatch(/Write to \[hidden\].*are not kept/);
});

test("a failed call is found by each model that was asked", async () => {
  const server = await stubs.server();
  const deployments = ["one", "two"].map((id) => deployment(server, { id }));
  for (const _ of deployments) server.next({ kind: "status", status: 401 });
  const calls = await logged({ calls: true, groups: { default: { deployments } } }, (models) =>
    hello(models).catch(() => undefined),
  );
  expect(calls).toMatchObject([{ model: expect.any(String) }]);
  const fleet = await meshes.join();
  for (const { id } of deployments)
    expect(await readModelCalls(fleet, { model: id, failed: true })).toEqual(calls);
});

test("no words are kept without content, with a rule that throws, or beside a forgettable contract", async () => {
  await logged({ calls: true });
  await logged({ calls: { content: true, redact: [(text) => JSON.parse(text) as string] } });
  const fleet = await meshes.join();
  fleet.state(state("people", { schema: z.string(), forgettable: true }));
  const calls = await logged({ fleet, calls: { content: true, keep: "1h" } });
  expect(calls.map(({ prompt }) => prompt)).toEqual([undefined, undefined, undefined]);
  const later = Date.now() + 3_700_000;
  using _ = vi.spyOn(Date, "now").mockReturnValue(later);
  expect(await readModelCalls(fleet)).toHaveLength(2);
});

test("development can ask for the words beside a forgettable contract", async () => {
  vi.stubEnv("PLEXUS_LLM_CALLS_FORGETTABLE", "1");
  onTestFinished(() => void vi.unstubAllEnvs());
  const fleet = await meshes.join();
  fleet.state(state("people", { schema: z.string(), forgettable: true }));
  expect(await logged({ fleet, calls: { content: true } })).toMatchObject([
    { prompt: [{ text: "Hello" }] },
  ]);
});

test.each([
  ["4111 1111 1111 1111, +49 30 1234567", "[hidden], [hidden]"],
  ["K-1 and K-22 on 2026-01-31", "[hidden] and [hidden] on 2026-01-31"],
  ['See {"Home": {"street": "a}"}, "n": 1}', 'See {"Home": "[hidden]", "n": 1}'],
  [
    { rows: [{ home: [1], card: 4111111111111111, n: 1 }] },
    { rows: [{ home: "[hidden]", card: "[hidden]", n: 1 }] },
  ],
  ["password=synthetic", "password=[hidden]"],
])("rules redact %j", (given, kept) => {
  expect(new Redaction(["cards", "phones", /K-\d+/, { field: "home" }]).data(given)).toEqual(kept);
});
