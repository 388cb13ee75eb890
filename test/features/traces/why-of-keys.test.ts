import { MeshError, agent, topic } from "@plexus/core";
import { explain } from "@plexus/gateway/why";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const schema = z.object({ claim: z.string() });
const Filed = topic("filed.{claim}", { schema, durable: true });
const Pages = topic("pages.{claim}", { schema, durable: true });
const Office = agent("office", {
  capabilities: {
    split: { on: Filed },
    rate: { input: schema, output: z.void(), durable: true },
    pay: { input: schema, output: z.void(), durable: true },
  },
});

async function openOffice() {
  const mesh = await meshes.join();
  await mesh.host(Office, {
    async split(filed, context) {
      if (filed.claim.startsWith("torn")) throw new MeshError("INVALID_INPUT", "Unreadable.");
      for (const _ of upTo(7)) context.emit(Pages, filed);
      if (filed.claim !== "keyed") return;
      for (const name of ["rate", "pay"] as const)
        await mesh.submit(Office, name, filed, { key: filed.claim });
    },
    rate() {},
    pay() {},
  });
  let filed = 0;
  const file = async (claim: string) => {
    await mesh.publish(Filed, { claim });
    const ended = async () =>
      (await mesh.tasks.list({ capability: "split" })).filter(({ endedAt }) => endedAt);
    await expect.poll(ended).toHaveLength(++filed);
  };
  const firstOf = async (key: string) => {
    const [first] = (await explain(mesh, key)).request!.steps;
    return first!.isAsked && first!.id;
  };
  return { mesh, file, firstOf };
}

test("the events and tasks of a key lead to their first event, or to a choice of first events", async () => {
  const { mesh, file, firstOf } = await openOffice();
  await file("42");
  await file("keyed");
  expect([await firstOf("42"), await firstOf("keyed")]).toEqual([
    "filed.{claim}#1",
    "filed.{claim}#2",
  ]);
  await file("42");
  await expect(explain(mesh, "42")).rejects.toMatchObject({
    code: "INVALID_INPUT",
    message: '"42" may be event filed.{claim}#1 or filed.{claim}#3: name one.',
  });
});

test("a key counts before the end of a task's id", async () => {
  const { mesh, file, firstOf } = await openOffice();
  const other = await mesh.submit(Office, "rate", { claim: "other" });
  const key = other.id.slice(-6);
  expect((await explain(mesh, key)).task).toBe(other.id);
  await file(key);
  expect(await firstOf(key)).toBe("filed.{claim}#1");
});

test("the lists of tasks and dead letters show the key as text", async () => {
  const { file } = await openOffice();
  await file("torn\u001B[2J");
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  for (const list of ["task", "dlq"]) {
    const { stdout } = await plexus([list, "ls", "--wide"], { env });
    expect(stdout).toMatch(/CAPABILITY +KEY .*\n.* split +torn\\x1b\[2J /);
  }
});
