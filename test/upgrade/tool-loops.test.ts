import type { ModelServer } from "@plexus/testing";
import { Command, lastText, remoteGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { resultsIn, steps } from "../interop/frameworks/steps.ts";
import { useMeshes } from "../support/mesh.ts";
import { useModels } from "../support/models.ts";
import { ask } from "../support/patterns.ts";
import type * as Loops from "./programs/loops.ts";
import { loops, openDesk } from "./programs/loops.ts";
import type * as Movers from "./programs/mover.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";
import { RELEASES } from "./support/releases.ts";

const meshes = useMeshes();
const models = useModels();

/** For the prompt `<job> <tool> <thing>`: packs two boxes, calls that tool for that thing, and answers with all results. */
async function mover(): Promise<ModelServer> {
  const server = await models.server();
  server.always(({ messages }) => {
    const [job, name, thing] = messages[0]!.text.split(" ");
    const results = messages.filter(({ role }) => role === "tool").map(({ text }) => text);
    const call = (tool: string, what: string) => ({
      name: tool,
      input: { what: `${job} ${what}` },
    });
    if (results.length === 0)
      return { kind: "reply", toolCalls: [call("pack", "cups"), call("pack", "books")] };
    if (results.length === 2) return { kind: "reply", toolCalls: [call(name!, thing!)] };
    return { kind: "reply", text: results.join(", ").replaceAll('"', "") };
  });
  return server;
}

const moved = (job: string, thing: string) =>
  `${job} cups by old, ${job} books by old, ${job} ${thing} by new`;

test.each(RELEASES)(
  "tool loops of %s are finished, and nothing recorded is repeated",
  async (release) => {
    const asks = release !== "0.1.0";
    const task = await openStore(meshes, release, "tool-loops", async (old) => {
      const host = await old.host("loop-host", (await mover()).url);
      const mesh = await old.join();
      const chat = old.workflow.remoteGraph(mesh, "chat");
      const form = old.workflow.remoteGraph(mesh, "form");
      const { Porter } = old.module<typeof Loops>("loops");
      const { id } = await mesh.submit(Porter, "carry", "task pack piano");
      const [stopped] = [
        chat.invoke(ask("stop pack piano"), { thread: "stop" }),
        chat.invoke(ask("chat pack piano"), { thread: "chat" }),
        form.invoke({ text: "form pack piano" }, { thread: "form" }),
      ].map((run) => run.catch(() => undefined));
      for (const job of ["task", "chat", "form", "stop"])
        await host.waitForLine(`did ${job} piano`);
      await Promise.all([chat.cancel("stop"), stopped]);
      if (asks) {
        await chat.invoke(ask("asked-chat ship sofa"), { thread: "asked" });
        await form.invoke({ text: "asked-form ship sofa" }, { thread: "asked" });
      }
      return id;
    });
    const server = await mover();
    await using llm = await openDesk(server.url);
    const done: string[] = [];
    const today = loops(llm, async (what) => (done.push(what), `${what} by new`));
    const mesh = await meshes.join();
    await today.host(mesh);
    const [chat, form] = [remoteGraph(mesh, today.chat), remoteGraph(mesh, today.form)];

    const states = () => Promise.all([chat.getState("chat"), form.getState("form")]);
    const completed = { status: "completed" };
    await expect.poll(states, { timeout: 60_000 }).toMatchObject([completed, completed]);
    const [ofChat, ofForm] = await states();
    expect([
      await mesh.tasks.get(task).result({ timeout: "1m" }),
      lastText(ofChat.values.messages as Parameters<typeof lastText>[0]),
      ofForm.values.text,
    ]).toEqual(["task", "chat", "form"].map((job) => moved(job, "piano")));
    const next = await chat.invoke(ask("And now?"), { thread: "stop" });
    const kept = /^stop cups by old, stop books by old, .*may have taken effect/;
    expect(lastText(next.output.messages)).toMatch(kept);
    expect(done.toSorted()).toEqual(["chat piano", "form piano", "task piano"]);
    expect(server.count).toBe(4);
    if (!asks) return;

    const yes = new Command({ resume: "yes" });
    const answered = await chat.invoke(yes, { thread: "asked" });
    expect(lastText(answered.output.messages)).toBe(moved("asked-chat", "sofa"));
    expect((await form.invoke(yes, { thread: "asked" })).output.text).toBe(
      moved("asked-form", "sofa"),
    );
  },
);

describe("a task whose last tool loop is open", () => {
  const PROMPTS = { "one-loop": ["cups+books piano"], "two-loops": ["cups books", "lamps piano"] };

  test.each([
    ["continues once its only loop has got a key", "one-loop", "keys"],
    ["continues with two loops in a row", "two-loops", "none"],
    ["continues once two loops in a row have got keys", "two-loops", "keys"],
  ] as const)("%s", async (_, name, keys) => {
    const prompts = PROMPTS[name];
    const server = await models.server();
    // Each word of a prompt is a step, whose things are packed in parallel.
    server.always((request) => {
      const script = request.messages[0]!.text.split(" ").map((step) =>
        step.split("+").map((what) => ({ name: "pack", input: { what } })),
      );
      return steps(request, script, resultsIn(request).join().replaceAll(/["\\]/g, ""));
    });
    const { id, interrupted } = await openStore(meshes, "0.9.0", name, async (old) => {
      const host = await old.host("mover-host", server.url, "old", "none");
      const { Mover } = old.module<typeof Movers>("mover");
      const task = await (await old.join()).submit(Mover, "move", prompts);
      return { id: task.id, interrupted: await host.waitForLine(/^did piano/) };
    });

    const before = server.count;
    const after = await startHost(meshes, "mover-host", server.url, "new", keys);
    const texts = (await (await meshes.join()).tasks.get(id).result({ timeout: "1m" })) as string[];
    process.kill(after.pid, "SIGKILL");
    const things = prompts.flatMap((prompt) => prompt.split(/[ +]/)).slice(0, -1);
    expect(texts.join()).toBe([...things.map((one) => `${one} by old`), "piano by new"].join());
    expect(server.count).toBe(before + 1);
    // Only the interrupted tool runs again, and under the idempotency key that it had.
    const printed = await Array.fromAsync(after.lines());
    expect(printed.filter((line) => line.startsWith("did"))).toEqual([interrupted]);
  });
});
