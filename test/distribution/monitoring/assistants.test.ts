import { UserFacingError, assistant, conversation, serve } from "@plexus/assistant";
import { role } from "@plexus/core";
import { tool } from "@plexus/llm";
import { monitorMesh } from "@plexus/mesh";
import { scriptedModel } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { testChat } from "../../../packages/assistant/src/testing/test-chat.ts";
import { metric, silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const PATIENTLY = { timeout: 20_000 };
const input = z.object({ order: z.number() });
const call = (name: string, given: unknown = { order: 1 }) => ({ name, input: given });
const made = (
  name: string,
  run: () => unknown,
  more: { approve?: boolean | (() => never); timeout?: number } = {},
) => tool(name, { description: name, input, run, ...more });
const down = (): never => {
  throw new Error("The database is down.");
};
const before = ({ text }: { text: string }) =>
  text === "secret" ? { block: "No." } : text === "crash" ? down() : undefined;

test("each way in which a tool can fail gives one log line and one count, and a refusal gives no line", async () => {
  const lines: string[] = [];
  const log = {
    ...silent,
    warn: (...told: unknown[]) => void lines.push(String(told.at(-1))),
    child: () => log,
  };
  const mesh = await meshes.join({ log });
  const failing = [
    made("throws", down),
    made("hangs", () => new Promise(() => undefined), { timeout: 20 }),
    made("streams", () => new ReadableStream()),
    made("unruly", () => 1, { approve: down }),
  ];
  const tools = [
    ...failing,
    made("strict", () => 1),
    made("guarded", () => 1, { approve: true }),
    made("polite", () => Promise.reject(new UserFacingError("It has shipped."))),
  ];
  const toolCalls = [
    ...[...tools.map(({ name }) => name), "invented"].map((name) => call(name)),
    call("strict", { order: "one" }),
    call("guarded", { order: "one" }),
  ];
  const script = [{ toolCalls }, "Wait.", "Sorry."];
  await using chat = await testChat(assistant("shop", { tools }), { mesh, script });
  await chat.send("Hi");
  await chat.refuse();

  const failed = [...failing.map(({ name }) => name), "strict", "guarded"];
  expect(
    lines.map((line) => /^tool (\w+) of shop has failed: ./.exec(line)?.[1] ?? line).toSorted(),
  ).toEqual([...failed, "invented"].toSorted());
  const counted = (await mesh.metrics.metrics()).matchAll(
    /^plexus_assistant_tool_calls_total\{assistant="shop",tool="(.+)",outcome="(\w+)"\} (\d+)$/gm,
  );
  expect([...counted].map((one) => one.slice(1).join(" ")).toSorted()).toEqual(
    [
      ...[...failed, "(unknown)"].map((name) => `${name} failed 1`),
      "strict ok 1",
      "guarded declined 1",
      "polite declined 1",
    ].toSorted(),
  );
});

test("a host counts each turn by its outcome, and times the first text of a turn once", async () => {
  const mesh = await meshes.join();
  const script = [{ text: "Let me look.", toolCalls: [call("look")] }, "Here it is."];
  const shop = assistant("shop", { tools: [made("look", () => 1)], checks: { before } });
  await using chat = await testChat(shop, { mesh, script });
  expect(await mesh.metrics.metrics()).toContain(
    'turns_total{assistant="shop",outcome="failed"} 0',
  );
  await chat.send("Hi");
  await chat.send("secret");
  await expect(chat.send("crash")).rejects.toThrow("check");

  const turns = (outcome: string) => metric(mesh, "plexus_assistant_turns_total", { outcome });
  await expect
    .poll(() => Promise.all(["completed", "blocked", "failed"].map(turns)))
    .toEqual([1, 1, 1]);
  const text = await mesh.metrics.metrics();
  expect(text).toContain('plexus_assistant_first_piece_seconds_count{assistant="shop"} 2');
  expect(text).toContain('plexus_assistant_turn_duration_seconds_count{assistant="shop"} 3');
});

test("the monitor counts an approval while no host has its conversation, and until another host has the answer", async () => {
  const [first, second, monitor] = await Promise.all([meshes.join(), meshes.join(), meshes.join()]);
  monitorMesh(monitor);
  const shows = (count: number) =>
    expect
      .poll(() => monitor.metrics.metrics(), PATIENTLY)
      .toContain(`plexus_assistant_approvals_waiting{assistant="shop"} ${count}\n`);
  const shop = assistant("shop", {
    model: scriptedModel([{ toolCalls: [call("refund")] }, "Wait.", "Done."]),
    tools: [made("refund", () => 1, { approve: true })],
    userApproves: ["refund"],
  });
  const served = await serve(first, shop);
  const chat = conversation(second, shop, "c");
  const { questions } = await chat.send("Refund it").result;
  await served.drain();
  await shows(1);
  await using _ = await serve(second, shop);
  await chat.answer(questions[0]!.id, true).result;
  await shows(0);
});

test("in a secured mesh, a new monitor sees that a host is gone, and shows only the approvals that its role may read", async () => {
  const reads = [{ assistant: "shop" }];
  await using secured = await startSecured(
    [role("monitor", { operates: ["inspect", "observe"], reads })],
    { log: silent },
  );
  const admin = await secured.join("a", "admin");
  for (const name of ["shop", "staff"]) {
    await using _ = await serve(admin, assistant(name, { model: scriptedModel(["Hello."]) }));
    await conversation(admin, name, "c").send("Hi").result;
  }
  const monitor = await secured.join("m", "monitor");
  monitorMesh(monitor);
  const lines = async () =>
    (await monitor.metrics.metrics())
      .match(/^plexus_(?:agent_hosts|assistant_approvals).*/gm)
      ?.toSorted();
  await expect
    .poll(lines, PATIENTLY)
    .toEqual([
      'plexus_agent_hosts{agent="assistant-shop"} 0',
      'plexus_agent_hosts{agent="assistant-staff"} 0',
      'plexus_assistant_approvals_waiting{assistant="shop"} 0',
    ]);
});
