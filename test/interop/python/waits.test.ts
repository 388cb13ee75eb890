import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { IncomingMessage } from "node:http";
import { join } from "node:path";
import { agent, topic } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import { noPython, startPython } from "../../support/python.ts";

const PATIENTLY = { timeout: 60_000, interval: 5 };
const job = { input: z.unknown(), output: z.unknown(), durable: true } as const;
const Drawers = topic("drawers", { schema: z.string(), durable: true });
const count = { on: { topic: Drawers, from: "all" } } as const;
const Desk = agent("desk", {
  capabilities: { escalate: job, echo: job, branches: job, survey: job, count },
});

describe.skipIf(noPython)("the waits of a Python handler", { timeout: 120_000 }, () => {
  const t = useMeshes();

  async function start() {
    const [mesh, port] = await Promise.all([t.join(), freePort()]);
    const file = join(import.meta.dirname, "waits.py");
    const service = await startPython(file, port, { SERVICE_SECRET: "ours" });
    onTestFinished(async () => {
      await service[Symbol.asyncDispose]();
      expect(service.output.stderr).toBe("");
    });
    const at = (name: string) => forward(`http://127.0.0.1:${port}/${name}`, { secret: "ours" });
    const host = () =>
      mesh.host(Desk, {
        escalate: at("escalate"),
        echo: at("echo"),
        branches: at("branches"),
        survey: at("survey"),
        count: at("count"),
      });
    const open = async () => (await mesh.questions.list({ state: "open", limit: 200 })).questions;
    const question = async (text: string) => {
      const find = async () => (await open()).find((one) => one.text === text);
      await expect.poll(find, PATIENTLY).toBeDefined();
      return (await find())!;
    };
    const answer = async (text: string, value: unknown = true) =>
      mesh.questions.answer((await question(text)).id, value);
    const printed = () => service.output.stdout.trim().split("\n");
    return { mesh, host, instance: await host(), question, answer, printed };
  }

  test("a sleep that has beaten a question wins again on another host, and may end the handler", async () => {
    const { mesh, host, instance, question, answer, printed } = await start();
    const task = await mesh.submit(Desk, "escalate", "twice");
    await question("Check?");
    await answer("Approve?");
    await answer("Check?");
    await question("Close?");
    await instance.drain();
    await answer("Close?");
    await host();
    expect(await task.result()).toEqual(["time", true]);

    expect(await (await mesh.submit(Desk, "escalate", "once")).result()).toEqual(["time", false]);
    await question("Approve?"); // it stays open, as a TypeScript handler's does
    await expect.poll(printed, PATIENTLY).toEqual(["effect twice time", "effect once time"]);
  });

  test("a branch goes on beside an open question and a running effect", async () => {
    const { mesh, answer, printed } = await start();
    const task = await mesh.submit(Desk, "branches", "");
    const effects = async () => (await mesh.tasks.effects(task.id, "desk")).map(({ name }) => name);
    await expect.poll(effects, PATIENTLY).toContain("slow");
    await answer("Go?");
    expect(await task.result()).toEqual(["ab", true]);
    expect(printed()).toEqual(["effect between"]);
  });

  test("an answer that a validator refuses reopens the question with the problem", async () => {
    const { mesh, question, answer, printed } = await start();
    await mesh.publish(Drawers, "top");
    for (const socks of [3, 3, 5]) {
      await answer("How many?", { socks });
      expect((await question("How many?")).problem).toContain("must be even");
    }
    await answer("How many?", { socks: 4 });
    await expect.poll(printed, PATIENTLY).toEqual(["socks 4"]);
  });

  test("the requests for each question do not grow with the number that are open at once", async () => {
    const { mesh, answer, printed } = await start();
    let requests = 0;
    // A slow machine adds up to one of each to an execution, so the executions are counted instead.
    const timed = /\/(watch|wait)$/;
    const note = (message: unknown) => {
      if (!timed.test((message as { request: IncomingMessage }).request.url!)) requests++;
    };
    subscribe("http.server.request.start", note);
    onTestFinished(() => void unsubscribe("http.server.request.start", note));
    const executions = () => printed().filter((line) => line === "waits").length;
    const each = async (size: number) => {
      const earlier = executions();
      requests = 0;
      const task = await mesh.submit(Desk, "survey", size);
      // Answers that come together share an execution. Each of these gets its own, which costs most.
      for (let n = 0; n < size; n++) {
        await expect.poll(executions, PATIENTLY).toBeGreaterThan(earlier + n);
        await answer(`Item ${n}?`);
      }
      expect(await task.result()).toBe(size);
      return (requests + executions() - earlier) / size;
    };
    expect(await each(20)).toBeLessThanOrEqual(1.5 * (await each(4)));
  });
});
