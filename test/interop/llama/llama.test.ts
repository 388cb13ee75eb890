import { tool, type DeploymentSpec } from "@plexus/llm";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { countingFleet, useModels } from "../../support/models.ts";
import { sized } from "../../support/size.ts";
import { BATCH, CONTEXT, noLlama, startLlama, type LlamaServer } from "./server.ts";
import { FOREVER, GREETING, WIDTH } from "./tiny-model.ts";

const Part = z.object({
  serial: z.bigint(),
  get parts() {
    return z.array(Part);
  },
});
const Place = z.object({ floor: z.int().min(1).max(9) }).meta({ id: "a place/room" });
const matching = (pattern: RegExp) => z.string().regex(pattern);

/** Schemas that llama-server refuses or misreads as zod writes them. The model knows nothing of them: the grammar makes its answer valid. */
const SCHEMAS = {
  "shorthand classes": z.object({
    big: z.bigint(),
    time: z.iso.time(),
    phone: z.e164(),
    word: matching(/^\w[\w.-]\d{2}$/),
    id: z.templateLiteral(["no-", z.int()]),
  }),
  "escapes, named groups and lazy quantifiers": z.object({
    path: matching(/^a\/b\u002Dc\.?\$[\^\]]$/),
    month: matching(/^(?<year>\d{4})-(?:0\d|1[0-2])+?$/),
    umlaut: matching(/^ü{2}$/),
  }),
  "patterns that no grammar holds": z.object({
    unanchored: matching(/x*/),
    any: matching(/^.?$/),
    letters: matching(/^\p{L}*$/u),
    blank: matching(/^\s*$/),
    nothing: matching(/^(a*)*$/),
    many: matching(/^a{0,5000}$/),
  }),
  "large bounds": z.object({ text: z.string().max(50_000), list: z.array(z.int()).max(5_000) }),
  "values of any type, tuples and open objects": z.object({
    any: z.unknown().refine((value) => typeof value === "string"),
    rest: z.tuple([z.string()], z.number()),
    none: z.tuple([]),
    both: z.intersection(z.string(), z.string().max(3)),
    open: z.looseObject({ "größe]": z.number() }),
  }),
  "a reference to the root": Part,
  "named definitions": z.object({ from: Place, to: Place }),
};

describe.skipIf(noLlama)("with the real llama-server", () => {
  const models = useModels();
  let server: LlamaServer;
  beforeAll(async () => {
    server = await startLlama();
  });
  afterAll(() => server?.kill());

  async function open(more: Partial<DeploymentSpec> = {}) {
    const fleet = countingFleet();
    const spec = { model: "tiny", baseUrl: server.baseUrl, timeout: "100s", ...more } as const;
    const llm = await models.open({
      fleet,
      maxTokens: 400,
      groups: { default: { deployments: [spec], timeout: "110s" } },
    });
    const gauge = fleet.meter.gauge("plexus_breaker_state", "", []).with({ model: "tiny" });
    return { llm, isOpen: () => gauge.value !== 0 };
  }

  test("a text has the server's count of tokens, and what it had cached", async () => {
    const { llm } = await open();
    const ask = () => llm.generate("desk", "Good day to you");
    const [first, second] = [await ask(), await ask()];
    expect(first).toMatchObject({ text: GREETING, finishReason: "stop", attempts: 1 });
    expect(first.usage).toMatchObject({ inputTokens: 34, outputTokens: 7 });
    expect(second.usage.cachedTokens).toBe(33);
  });

  test("a stream comes in pieces, and ends at maxTokens with its usage", async () => {
    const { llm } = await open();
    const stream = llm.stream("desk", { prompt: FOREVER, maxTokens: 20 });
    expect(await Array.fromAsync(stream)).toEqual(Array.from({ length: 20 }, () => "z"));
    const { finishReason, usage } = await stream.answer;
    expect([finishReason, usage.outputTokens, usage.estimated]).toEqual(["length", 20, undefined]);
  });

  describe.each(Object.entries<z.ZodType>(SCHEMAS))("a schema with %s", (_, schema) => {
    test("gives an object at the first attempt", async () => {
      const { llm } = await open();
      expect(await llm.object("desk", { prompt: "One", schema })).toMatchObject({ attempts: 1 });
    });

    test("is the input of a tool in a loop", async () => {
      const { llm } = await open();
      const run = vi.fn<(input: unknown) => string>(() => "noted");
      const tools = [tool("note", { description: "Takes a note", input: schema, run })];
      // The model greets only once it has seen a result.
      const answer = await llm.run("desk", { prompt: "Note", tools });
      expect(answer).toMatchObject({ text: GREETING, steps: 2 });
      expect(run).toHaveBeenCalledOnce();
    });
  });

  test("tools whose definitions have the same name keep their own", async () => {
    const { llm } = await open();
    const tools = ["boolean", "null"].map((type, i) => ({
      name: i === 0 ? "z" : "a", // the model prefers the second
      description: "",
      input: {
        type: "object",
        properties: { value: { $ref: "#/$defs/Value" } },
        required: ["value"],
        $defs: { Value: { type } },
      },
    }));
    const { toolCalls } = await llm.generate("desk", { prompt: "Call", tools });
    expect(toolCalls).toMatchObject([{ name: "a", input: { value: null } }]);
  });

  test("embeddings come in the order of their texts, over several batches", async () => {
    const { llm } = await open();
    const texts = Array.from({ length: 40 }, (_, i) => String.fromCharCode(48 + i).repeat(3));
    const { vectors, usage } = await llm.embed("desk", texts);
    expect(vectors.map((vector) => vector.length)).toEqual(texts.map(() => WIDTH));
    // The model has a dimension for each byte.
    const strongest = vectors.map((vector) => vector.indexOf(Math.max(...vector)));
    expect(strongest).toEqual(texts.map((text) => text.charCodeAt(0)));
    expect(usage.inputTokens).toBe(120);
  });

  test("what overflows the context or the batch is too long, and opens no breaker", async () => {
    const { llm, isOpen } = await open({ breaker: { minimumCalls: 1 } });
    const tooLong = { code: "INVALID_INPUT", retryable: false, details: { kind: "tooLong" } };
    await expect(llm.embed("desk", ["e".repeat(BATCH + 1)])).rejects.toMatchObject({
      ...tooLong,
      details: { kind: "tooLong", status: 500 },
    });
    await expect(llm.generate("desk", "g".repeat(CONTEXT))).rejects.toMatchObject(tooLong);
    await expect(llm.stream("desk", "s".repeat(CONTEXT)).answer).rejects.toMatchObject(tooLong);
    expect(isOpen()).toBe(false);
  });

  test("an answer that fills the context ends for its length", async () => {
    const { llm } = await open();
    const { finishReason, usage } = await llm.generate("desk", FOREVER + "f".repeat(CONTEXT - 40));
    expect([finishReason, usage.inputTokens + usage.outputTokens]).toEqual(["length", CONTEXT]);
  });

  test("a kill in mid-stream fails the stream and opens the breaker, which a restart closes", async () => {
    // It forgets old tokens, so the stream cannot end before the kill.
    await using doomed = await startLlama({ flags: ["--context-shift"] });
    const { baseUrl, port } = doomed;
    const { llm, isOpen } = await open({ baseUrl, breaker: { minimumCalls: 3, reset: 50 } });
    const read = async () => {
      for await (const _ of llm.stream("desk", { prompt: FOREVER, maxTokens: 10_000_000 })) {
        await doomed.kill();
      }
    };
    await expect(read()).rejects.toMatchObject({ retryable: true, details: { kind: "stream" } });
    await expect(llm.generate("desk", "Anybody?")).rejects.toMatchObject({
      details: { kind: "network" },
    });
    expect(isOpen()).toBe(true);
    await using _ = await startLlama({ port });
    await expect.poll(() => llm.generate("desk", "Back?").then(({ text }) => text)).toBe(GREETING);
    expect(isOpen()).toBe(false);
  });
});

// test/features/assistant/browser.test.ts has the same steps with a stand-in, and the tests above have the server's streams and tools.
describe.each(sized([], ["at full size"]))("with the real llama-server, %s", () => {
  test("answers reach the guide's page over a reload, a killed gateway, a killed host and an approval", async ({
    skip,
  }) => {
    const { noBrowser } = await import("../../features/console/support.ts");
    const { refundInBrowser } = await import("../../features/assistant/browser/flow.ts");
    skip(noLlama || noBrowser);
    await using server = await startLlama();
    expect(await refundInBrowser(server.baseUrl)).toEqual([GREETING, GREETING, GREETING]);
  }, 300_000);
});
