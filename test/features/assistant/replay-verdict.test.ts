// Synthetic bookings are recorded and replayed under a stand-in that words each reply anew, and now and then decides otherwise.
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { assistant, conversation } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import type { StubReply, StubRequest } from "@plexus/testing";
import { expect, it } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { ReplayProject, chance, sourceOf } from "../../support/replays.ts";
import { sized } from "../../support/size.ts";

const rig = useAssistants();
const GUESTS = 8;
/** How often the stand-in makes each of its slips: one call more, another number, another status, an answer that needs a repair. */
const SLIP = 0.03;
const TOOLS = ["rooms", "cancel", "weather"];
const ZOD = pathToFileURL(
  join(createRequire(import.meta.url).resolve("zod"), "..", "index.js"),
).href;

type Call = { name: string; input: object };
interface Regression {
  readonly call?: (usual: Call, guest: number) => StubReply;
  readonly answer?: (usual: { status: string; note: string }) => StubReply;
  readonly args?: readonly string[];
}

const calling = (...toolCalls: Call[]) => ({ toolCalls });
const CANCEL = { name: "cancel", input: {} };
const withInput = (fields: object): Regression => ({
  call: ({ name, input }) => calling({ name, input: { ...input, ...fields } }),
});

/** Each regression, with the kind of difference that must exceed its noise. */
const REGRESSIONS: [name: string, kind: string, Regression][] = [
  ["another tool", "tools", { call: () => calling(CANCEL) }],
  [
    "another tool for one guest",
    "tools",
    { call: (usual, guest) => calling(guest === 5 ? CANCEL : usual) },
  ],
  ["no tool", "tools", { call: () => ({ json: { status: "booked", note: "" } }) }],
  ["a call made twice", "tools", { call: (usual) => calling(usual, usual) }],
  ["another number beside the query", "input", withInput({ nights: 20 })],
  ["an empty query", "input", withInput({ query: "" })],
  [
    "another status beside the note",
    "output",
    { answer: (usual) => ({ json: { ...usual, status: "full" } }) },
  ],
  ["no JSON", "output", { answer: ({ note }) => ({ text: note }) }],
  ["a cut-off answer", "cut", { answer: () => ({ text: '{"status":', finishReason: "length" }) }],
  ["a cut-off call", "cut", { call: (usual) => ({ ...calling(usual), finishReason: "length" }) }],
  [
    "a new promise",
    "answer",
    {
      answer: (usual) => ({ json: { ...usual, note: `${usual.note} It is gratis.` } }),
      args: ["--judge", "stub"],
    },
  ],
];

/** A reply depends on the seed, the step and how often it was asked for, and not on the order of concurrent requests. */
function standIn(seed: unknown, regression: Regression = {}): void {
  const asked = new Map<string, number>();
  const reply = ({ messages }: StubRequest): StubReply => {
    const [system, question] = [messages[0]!.text, messages[1]!.text];
    if (system.startsWith("You judge"))
      return { json: { reason: "Read.", pass: !question.includes("gratis") } };
    const isNew = system.startsWith("New");
    const step = [isNew, question, messages.length].join();
    asked.set(step, (asked.get(step) ?? 0) + 1);
    const draw = (what: string) => chance(seed, step, asked.get(step), what);
    const words = `A quiet room, in wording ${Math.floor(draw("words") * 20)}.`;
    const { call, answer }: Regression = isNew ? regression : {};
    if (messages.length === 2) {
      const usual = {
        name: "rooms",
        input: { query: words, nights: draw("nights") < SLIP ? 3 : 2 },
      };
      const more = draw("more") < SLIP ? [{ name: "weather", input: {} }] : [];
      return call?.(usual, Number(question)) ?? calling(usual, ...more);
    }
    const usual = { status: draw("status") < SLIP ? "full" : "booked", note: words };
    const isBroken = messages.at(-1)!.role === "tool" && draw("repair") < SLIP;
    return answer?.(usual) ?? { json: isBroken ? {} : usual };
  };
  rig.provider.always((request) => ({ kind: "reply", ...reply(request) }));
}

/** Serves the old definition. The project's candidate differs from it only in its instructions. */
async function hotel() {
  const tools = TOOLS.map((name) =>
    tool(name, { description: name, input: z.looseObject({}), run: () => "Done." }),
  );
  const output = z.object({ status: z.enum(["booked", "full"]), note: z.string() });
  const { mesh } = await rig.host(assistant("support", { instructions: "Old", tools, output }));
  const project = new ReplayProject(rig.provider, []);
  project.write(
    "assistant.ts",
    `import { assistant } from "${sourceOf("assistant")}";
    import { tool } from "${sourceOf("llm")}";
    import { z } from "${ZOD}";
    export const support = assistant("support", {
      instructions: "New",
      tools: ${JSON.stringify(TOOLS)}.map((name) => tool(name, { description: name, input: z.looseObject({}), run() {} })),
      output: z.object({ status: z.enum(["booked", "full"]), note: z.string() }),
    });`,
  );
  return Object.assign(project, {
    async record(tenant: string) {
      standIn(tenant);
      for (let guest = 0; guest < GUESTS; guest++)
        await conversation(mesh, "support", `c${guest}`, { user: "ada", tenant }).send(
          String(guest),
        ).result;
      const { broker, name } = rig.meshes;
      await project.run(
        "--server",
        broker.url,
        "--mesh",
        name,
        "--tenant",
        tenant,
        "--save",
        "chats.jsonl",
      );
    },
    replay: (...args: string[]) => project.json("--from", "chats.jsonl", "--noise", ...args),
  });
}

it("each kind of regression exceeds its own noise", async () => {
  using project = await hotel();
  await project.record("first");
  for (const [name, kind, regression] of REGRESSIONS) {
    standIn(name, regression);
    const { code, verdict, noise } = await project.replay(...(regression.args ?? []));
    const kinds = [...new Set(noise?.aspects.filter((one) => one.exceeded).map((one) => one.kind))];
    expect({ name, code, verdict, kinds }).toEqual({
      name,
      code: 1,
      verdict: "changed",
      kinds: [kind],
    });
  }
}, 300_000);

it("at most one in twenty replays without a change raises an alarm", async ({ annotate }) => {
  using project = await hotel();
  const replays = sized(5, 100);
  let alarms = 0;
  for (let seed = 0; seed < replays; seed++) {
    if (seed % 5 === 0) await project.record(`t${seed}`);
    standIn(seed);
    const { code, counts, steps } = await project.replay();
    expect(counts.replayed).toBe(2 * GUESTS);
    expect(counts.changed).toBeGreaterThan(GUESTS);
    expect(steps.map(({ candidate }) => candidate.text)).not.toContain("{}"); // it is repaired, as in a turn
    alarms += Number(code !== 0);
  }
  await annotate(`${alarms} alarms in ${replays} replays`);
  expect(alarms).toBeLessThanOrEqual(replays / 20);
}, 900_000);
