import type { ModelServer } from "@plexus/testing";
import { Command, lastText, remoteGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { resultsIn, steps } from "../interop/frameworks/steps.ts";
import { useMeshes } from "../support/mesh.ts";
import { useModels } from "../support/models.ts";
import { ask } from "../support/patterns.ts";
import { start, type Build } from "./processes.ts";
import { Mover } from "./programs/mover.ts";
import { Porter, loops, openDesk } from "./programs/loops.ts";
import { FIRST_RELEASE, NINTH_RELEASE, RELEASES, hasRelease } from "./released-build.ts";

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

describe.skipIf(!hasRelease).each(RELEASES)("tool loops of %s", (release) => {
  test("are finished by today's code, which repeats nothing that was recorded", async () => {
    const server = await mover();
    await using llm = await openDesk(server.url);
    const done: string[] = [];
    const today = loops(llm, async (what) => (done.push(what), `${what} by new`));
    const mesh = await meshes.join({ absent: () => undefined }); // so it migrates nothing
    await using old = start(meshes, release, "loop-host", server.url);
    await old.waitForLine("ready");
    const [chat, form] = [remoteGraph(mesh, today.chat), remoteGraph(mesh, today.form)];

    const task = await mesh.submit(Porter, "carry", "task pack piano");
    const finished = Promise.all([
      task.result({ timeout: "1m" }),
      chat
        .invoke(ask("chat pack piano"), { thread: "chat" })
        .then(({ output }) => lastText(output.messages)),
      form
        .invoke({ text: "form pack piano" }, { thread: "form" })
        .then(({ output }) => output.text),
    ]);
    const stopped = chat.invoke(ask("stop pack piano"), { thread: "stop" }).catch(() => undefined);
    for (const job of ["task", "chat", "form", "stop"]) await old.waitForLine(`did ${job} piano`);
    await chat.cancel("stop");
    await stopped;
    const asks = release !== FIRST_RELEASE;
    if (asks) {
      await chat.invoke(ask("asked-chat ship sofa"), { thread: "asked" });
      await form.invoke({ text: "asked-form ship sofa" }, { thread: "asked" });
    }
    process.kill(old.pid, "SIGKILL");
    const successor = await meshes.join();
    await today.host(successor);

    expect(await finished).toEqual(["task", "chat", "form"].map((job) => moved(job, "piano")));
    const next = await chat.invoke(ask("And now?"), { thread: "stop" });
    const kept = /^stop cups by old, stop books by old, .*may have taken effect/;
    expect(lastText(next.output.messages)).toMatch(kept);
    expect(done.toSorted()).toEqual(["chat piano", "form piano", "task piano"]);
    expect(server.count).toBe(4 * 3 + (asks ? 2 * 2 : 0));
    if (!asks) return;

    const yes = new Command({ resume: "yes" });
    const answered = await chat.invoke(yes, { thread: "asked" });
    expect(lastText(answered.output.messages)).toBe(moved("asked-chat", "sofa"));
    expect((await form.invoke(yes, { thread: "asked" })).output.text).toBe(
      moved("asked-form", "sofa"),
    );
  }, 120_000);
});

describe.skipIf(!hasRelease)("a task whose last tool loop is open", () => {
  const ONE = ["cups+books piano"];
  const TWO = ["cups books", "lamps piano"];

  test.each<[string, Build, Build, string[], string]>([
    ["continues once its only loop has got a key", NINTH_RELEASE, "current", ONE, "keys"],
    ["continues with two loops in a row", NINTH_RELEASE, "current", TWO, "none"],
    ["continues once two loops in a row have got keys", NINTH_RELEASE, "current", TWO, "keys"],
  ])("%s", { timeout: 120_000 }, async (_, from, to, prompts, keys) => {
    const server = await models.server();
    // Each word of a prompt is a step, whose things are packed in parallel.
    server.always((request) => {
      const script = request.messages[0]!.text.split(" ").map((step) =>
        step.split("+").map((what) => ({ name: "pack", input: { what } })),
      );
      return steps(request, script, resultsIn(request).join().replaceAll(/["\\]/g, ""));
    });
    const mesh = await meshes.join();
    await using before = start(meshes, from, "mover-host", server.url, "old", "none");
    await before.waitForLine("ready", 60_000);
    const task = await mesh.submit(Mover, "move", prompts);
    const interrupted = await before.waitForLine(/^did piano/);
    process.kill(before.pid, "SIGKILL");

    await using after = start(meshes, to, "mover-host", server.url, "new", keys);
    const texts = await task.result({ timeout: "1m" });
    process.kill(after.pid, "SIGKILL");
    const things = prompts.flatMap((prompt) => prompt.split(/[ +]/)).slice(0, -1);
    expect(texts.join()).toBe([...things.map((one) => `${one} by old`), "piano by new"].join());
    expect(server.count).toBe(3 * prompts.length);
    // Only the interrupted tool runs again, and under the idempotency key that it had.
    const printed = await Array.fromAsync(after.lines());
    expect(printed.filter((line) => line.startsWith("did"))).toEqual([interrupted]);
  });
});
