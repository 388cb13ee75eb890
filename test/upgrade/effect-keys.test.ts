import type { NodeProcess } from "@plexus/testing";
import { remoteGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";

const meshes = useMeshes();
const KINDS = ["task", "listener", "node"];

/** Kills a host of 0.5.0 in the middle of each kind of work, and lets today's build continue. */
async function upgrade(before: string, after: string) {
  const interrupted = await openStore(meshes, "0.5.0", before.replace(" ", "-"), async (old) => {
    const host = await old.host("cashier", "old", before);
    const run = old.workflow.remoteGraph(await old.join(), "billing").invoke({}, { thread: "t" });
    run.catch(() => undefined); // the handler prints how it ends
    return Promise.all(KINDS.map((kind) => host.waitForLine(`${kind} began bob`)));
  });
  const current = await startHost(meshes, "cashier", "new", after);
  const beganBob = (kind: string) => interrupted[KINDS.indexOf(kind)];
  return { mesh: await meshes.join(), beganBob, current };
}

/** The lines of one kind of work, up to the one that says how it has ended. */
async function linesOf(host: NodeProcess, kind: string): Promise<string[]> {
  const lines: string[] = [];
  for await (const line of host.lines()) {
    if (line.startsWith(`${kind} `)) lines.push(line);
    if (line.startsWith(`${kind} ended`)) break;
  }
  return lines;
}

describe("work that 0.5.0 has left open in the string form", () => {
  test.for([
    ["repeated", "repeated"],
    ["repeated", "keys"],
    ["inputs", "inputs"],
    ["inputs", "keys"],
  ] as const)("keeps its results and idempotency keys from %s to %s", async ([before, after]) => {
    const { beganBob, current } = await upgrade(before, after);
    for (const kind of KINDS) {
      expect(await linesOf(current, kind)).toEqual([
        beganBob(kind),
        expect.stringContaining("began cy"),
        `${kind} ended ask by old, ada by old, abe by old, bob by new, cy by new`,
      ]);
    }
  });

  test.for([
    ["one input", "keys", "one input", "charge"],
    ["steps", "key for abe", "steps", "step"],
    ["steps", "key for bob", "key for bob and cy", "step"],
  ] as const)(
    "is a dead letter from %s to %s, and a retry with %s repeats no record",
    { timeout: 90_000 },
    async ([before, after, mend, doubtful]) => {
      const { mesh, beganBob, current } = await upgrade(before, after);
      // Nothing says that the interrupted step was bob's, so he is a new effect under his key.
      const begun = after === "key for bob" ? ["bob"] : [];
      for (const kind of KINDS) {
        expect(await linesOf(current, kind)).toEqual([
          ...begun.map((who) => expect.stringMatching(`began ${who} .*charge@`)),
          expect.stringMatching(`ended .*"${doubtful}"`),
        ]);
      }
      const letters = () => mesh.tasks.deadLetters.list({ agent: "cashier" });
      const letter = { reason: "DOUBTFUL_EFFECT", attempts: 1 };
      await expect.poll(letters).toMatchObject([letter, letter]);
      await current.kill("SIGTERM");

      const mended = await startHost(meshes, "cashier", "new", mend);
      for (const { id } of await letters()) await mesh.tasks.deadLetters.retry(id);
      await remoteGraph(mesh, "billing").invoke(null, { thread: "t" });
      for (const kind of KINDS) {
        expect(await linesOf(mended, kind)).toEqual([
          ...(begun.length > 0 ? [] : [beganBob(kind)]),
          expect.stringContaining("began cy"),
          `${kind} ended ask by old, ada by old, abe by old, bob by new, cy by new`,
        ]);
      }
    },
  );
});
