import { conversation, listConversations } from "@plexus/assistant";
import { expect, it } from "vitest";
import { until, useAssistants } from "../support/assistants.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();
const prompt = () => rig.provider.calls.at(-1)!.messages.map(({ text }) => text);
const turns = (count: number) =>
  Array.from({ length: count }, (_, at) => [
    { role: "user", content: `q${at}` },
    { role: "assistant", content: `a${at}` },
  ]).flat();

const host = (program: string, ...args: string[]) =>
  startHost(rig.meshes, program, rig.provider.url, ...args);

it("an import, a fork and an edit are whole and count once when their hosts are killed", async () => {
  const mesh = await rig.meshes.join();
  const chatOf = (id: string) => conversation(mesh, "support", id);
  const messages = turns(2_000);
  await using hosts = new AsyncDisposableStack();
  const next = async () => hosts.use(await host("context-host", "finish"));
  let owner = await next();
  for (const [id, fill] of [
    ["c", () => chatOf("c").import(messages)],
    ["copy", () => chatOf("c").fork({ id: "copy" })],
  ] as const) {
    const begun = until(chatOf(id).follow(), ({ type }) => type === "message");
    const filling = fill();
    await begun;
    await owner.kill("SIGKILL");
    // The host may have finished just before its death.
    const seen = await Promise.all([
      chatOf(id).export(),
      chatOf(id).history({ turns: 1 }),
      listConversations(mesh, "support"),
    ]);
    const isListed = seen[2].conversations.some((one) => one.id === id);
    expect([seen[0].length, seen[1].events.length > 0]).toEqual(
      isListed ? [4_000, true] : [0, false],
    );
    owner = await next();
    await filling;
    expect(await chatOf(id).export({ format: "openai" })).toEqual(messages);
  }

  rig.provider.next({ kind: "stall", afterChunks: 1 });
  const edit = chatOf("copy").send("edited", { replaces: "imported-2" });
  await expect.poll(() => rig.provider.calls.length, { timeout: 30_000 }).toBe(1);
  await owner.kill("SIGKILL");
  await next();
  await edit.result;
  expect([rig.provider.calls.length, prompt()]).toEqual([2, ["q0", "a0", "edited"]]);
}, 180_000);
