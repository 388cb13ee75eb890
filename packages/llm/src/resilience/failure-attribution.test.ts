import { setImmediate } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { countingFleet, deployment, useModels } from "../../../../test/support/models.ts";
import type { Fleet } from "../base/fleet.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { readHealth } from "./health.ts";
import { FailureAttribution } from "./failure-attribution.ts";

const models = useModels();
const BAD = "The one that breaks it";

/** A provider that fails one prompt with a 500 that says nothing, and processes of one fleet. */
async function setUp(breaker: DeploymentSpec["breaker"] = { reset: "1h" }, attempts = 1) {
  const server = await models.server();
  const provider = { down: false, requests: 0 };
  server.always(({ messages }) => {
    provider.requests++;
    const fails = provider.down || JSON.stringify(messages).includes(BAD);
    return fails ? { kind: "status", status: 500, message: "Oops" } : undefined;
  });
  const shared = countingFleet();
  const join = async () => {
    const own = countingFleet();
    const fleet: Fleet = { ...own, bucket: (name, options) => shared.bucket(name, options) };
    const deployments = [deployment(server, { breaker })];
    const llm = await models.open({ fleet, groups: { default: { deployments, attempts } } });
    const gauge = own.meter.gauge("plexus_breaker_state", "", []).with({ model: "main" });
    const ask = (prompt: string) => outcome(llm.generate("desk", prompt));
    const repeat = async (count: number, prompt: (i: number) => string) => {
      const outcomes: string[] = [];
      for (let i = 0; i < count; i++) outcomes.push(await ask(prompt(i)));
      return outcomes;
    };
    const state = () => ["closed", "half-open", "open"][gauge.value];
    return {
      ask,
      repeat,
      state,
      stream: (text: string) => outcome(llm.stream("desk", text).answer),
    };
  };
  return { server, provider, join, recorded: () => readHealth(shared) };
}

function outcome(answer: Promise<unknown>): Promise<string> {
  return answer.then(
    () => "ok",
    (error: { code: string }) => error.code,
  );
}

describe("a request that always fails", () => {
  test("opens no breaker while others are answered, however often and by whatever it is repeated", async () => {
    const { join, recorded, provider } = await setUp({ reset: "1h" }, 3);
    const { ask, repeat, state, stream } = await join();
    expect(await ask("Good")).toBe("ok");
    const outcomes = [
      ...(await Promise.all(Array.from({ length: 8 }, () => ask(BAD)))),
      ...(await repeat(2, () => BAD)),
      await stream(BAD),
    ];
    expect(new Set(outcomes)).toEqual(new Set(["MODEL_FAILED"]));
    expect(provider.requests).toBe(1 + 11 * 3);
    expect([state(), await recorded()]).toEqual(["closed", []]);
  });

  test("is refused alone, in all processes, if no other has been made; the first answer closes the breaker for good", async () => {
    const { join } = await setUp();
    const [first, second] = [await join(), await join()];
    expect((await first.repeat(6, () => BAD)).at(-1)).toBe("BREAKER_OPEN");
    await expect.poll(second.state).toBe("open");
    expect([await second.ask(BAD), await second.stream(BAD)]).toEqual([
      "BREAKER_OPEN",
      "BREAKER_OPEN",
    ]);
    const others = [second.ask("One"), second.stream("Two"), second.ask("Three")];
    expect(await Promise.all(others)).toEqual(["ok", "ok", "ok"]);
    await expect.poll(first.state).toBe("closed");
    expect(new Set(await first.repeat(12, () => BAD))).toEqual(new Set(["MODEL_FAILED"]));
  });

  test("does not keep the breaker open after an outage by being each trial", async () => {
    const { join, provider } = await setUp({ reset: 300 });
    const { ask, repeat, state } = await join();
    provider.down = true;
    await expect.poll(() => ask(`Call ${Math.random()}`)).toBe("BREAKER_OPEN");
    provider.down = false;
    for (const _ of [1, 2]) await expect.poll(() => ask(BAD)).toBe("MODEL_FAILED");
    expect(await repeat(1, () => "Good")).toEqual(["ok"]);
    expect(state()).toBe("closed");
  });
});

describe("an outage opens the breaker for all", () => {
  test("as soon as a second request fails", async () => {
    const { join, provider } = await setUp();
    const [first, second] = [await join(), await join()];
    provider.down = true;
    await first.repeat(5, () => "Same");
    await expect.poll(second.state).toBe("open");
    expect(await second.repeat(2, (i) => `Other ${i}`)).toEqual(["MODEL_FAILED", "BREAKER_OPEN"]);
    await setImmediate(); // a local fleet tells its watchers within one turn of the event loop
    expect([await first.ask("Third"), provider.requests]).toEqual(["BREAKER_OPEN", 6]);
  });

  test("after answers, although each call tries three times", async () => {
    const { join, provider } = await setUp({ reset: "1h" }, 3);
    const { ask, repeat } = await join();
    await repeat(4, (i) => `Good ${i}`);
    provider.down = true;
    await repeat(3, (i) => `Late ${i}`);
    expect(await ask("New")).toBe("BREAKER_OPEN");
  });

  test("by one request alone, if the server cannot be reached", async () => {
    const { join, server } = await setUp();
    const { ask, repeat } = await join();
    await ask("Good");
    await server[Symbol.asyncDispose]();
    await repeat(7, () => "Same");
    expect(await ask("New")).toBe("BREAKER_OPEN");
  });
});

test("an answer excuses a request's failures only for as long as the window lasts, and never its own", () => {
  const attribution = new FailureAttribution(1_000);
  attribution.answered("good", 0);
  expect(attribution.excuses("bad", 1)).toBe(false);
  attribution.failed("bad", 1);
  expect([attribution.excuses("bad", 1_000), attribution.excuses("bad", 1_001)]).toEqual([
    true,
    false,
  ]);
  attribution.answered("bad", 2_000);
  attribution.failed("bad", 2_001);
  expect(attribution.excuses("bad", 2_002)).toBe(false);
});

test.each([
  ["input (700 tokens) is too large to process. increase the physical batch size", "tooLong"],
  ["Failed to parse input at pos 22: Hello", "unusable"],
  ["error parsing tool call: raw='{', err=unexpected end of JSON input", "unusable"],
  ["tools param requires --jinja flag", "unsupported"],
  ["invalid JSON schema in format", "unsupported"],
  ["Error: Jinja Exception: Unexpected message role.", "unsupported"],
  ["Failed to load image or audio file", "request"],
])("a local server's 500 with “%s” is %s", async (message, kind) => {
  const server = await models.server();
  server.always({ kind: "status", status: 500, message });
  const deployments = [deployment(server)];
  const llm = await models.open({ groups: { default: { deployments, attempts: 1 } } });
  await expect(llm.generate("desk", "Hello")).rejects.toMatchObject({ details: { kind } });
});
