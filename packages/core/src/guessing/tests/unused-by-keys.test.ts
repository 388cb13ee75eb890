import { spawnNode, startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const program = new URL("../../../../../test/e2e/agents/covered-handlers.ts", import.meta.url);
const KINDS = ["task", "tool loop", "listener", "named subscription", "node"];

/** For each kind of handler: the functions of this folder that it has run. */
async function guessedBy(form: "keys" | "strings"): Promise<Record<string, string[]>> {
  await using server = await startModelServer();
  server.always(({ messages }) =>
    messages.length > 1
      ? { kind: "reply", text: "Done." }
      : { kind: "reply", toolCalls: [{ name: "act", input: {} }] },
  );
  await using host = spawnNode(program, {
    args: [form, meshes.broker.url, meshes.name, server.url],
    env: { JOINED_SOURCES: "[]" }, // joined sources would hide a function's folder
  });
  const line = await host.waitForLine(/^guessed /, 100_000);
  return JSON.parse(line.slice("guessed ".length)) as Record<string, string[]>;
}

test("a handler that uses only keys, emit and ids runs no function of the guessing", async () => {
  expect(await guessedBy("keys")).toEqual(Object.fromEntries(KINDS.map((kind) => [kind, []])));
});

test("the same handlers in the string form are seen to run it", async () => {
  const guessed = await guessedBy("strings");
  for (const kind of KINDS) expect(guessed[kind]).toContain("effect-replay.ts effect");
});
