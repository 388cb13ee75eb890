import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { join } from "node:path";
import { agent } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import { noPython, startPython } from "../../support/python.ts";

const t = useMeshes();
const Survey = agent("survey", {
  capabilities: { ask: { input: z.int(), output: z.int(), durable: true } },
});

test.skipIf(noPython)(
  "a handler with 150 questions makes at most 1.5 times as many requests for each as one with 15",
  { timeout: 180_000 },
  async () => {
    const [mesh, port] = await Promise.all([t.join(), freePort()]);
    const file = join(import.meta.dirname, "questions.py");
    await using _ = await startPython(file, port, { SERVICE_SECRET: "ours" });
    await mesh.host(Survey, { ask: forward(`http://127.0.0.1:${port}/ask`, { secret: "ours" }) });
    // The host runs in this process, so these are its requests to Python and those from Python.
    let requests = 0;
    const count = () => void requests++;
    for (const name of ["http.client.request.start", "http.server.request.start"]) {
      subscribe(name, count);
      onTestFinished(() => void unsubscribe(name, count));
    }

    const open = async () => (await mesh.questions.list({ state: "open" })).questions;
    async function requestsForEach(questions: number): Promise<number> {
      requests = 0;
      const task = await mesh.submit(Survey, "ask", questions);
      for (let left = questions; left > 0; left--) {
        await expect.poll(open, { timeout: 30_000, interval: 2 }).toHaveLength(1);
        await mesh.questions.answer((await open())[0]!.id, true);
      }
      expect(await task.result()).toBe(questions);
      return requests / questions;
    }
    const [few, many] = [await requestsForEach(15), await requestsForEach(150)];
    expect(few).toBeGreaterThan(1);
    expect(many / few).toBeLessThanOrEqual(1.5);
  },
);
