// The same tools run in every place where a call can run. The approver, the tool, the model and the customer must get the same.
import {
  UserFacingError,
  assistant,
  conversation,
  customerConversation,
  type AssistantOptions,
} from "@plexus/assistant";
import { MeshError } from "@plexus/core";
import { tool, type RunContext } from "@plexus/llm";
import { expect, it } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { PATIENT, ask, atRest, obedient, orders, type Call } from "../../support/jobs.ts";

const rig = useAssistants();
const input = z.object({
  cents: z.string().transform((euros) => Number(euros) * 100),
  speed: z.enum(["slow", "instant"]).default("instant"),
});
const context = z.object({ role: z.string(), region: z.string().default("eu") });
const leaky = () =>
  Object.assign(new Error("https://app:hunter22@bank.example is down"), {
    headers: { pin: "PIN-4711" },
  });

const TOOLS: Record<string, { run(): unknown; model: string; customer?: string }> = {
  returns: { run: () => "receipt-17", model: "receipt-17" },
  throws: {
    run: () => Promise.reject(leaky()),
    model: "[hidden]@bank.example",
    customer: "bank.example is down",
  },
  declines: {
    run: () => Promise.reject(new UserFacingError("The account is closed.")),
    model: "The account is closed.",
    customer: "The account is closed.",
  },
  diagnoses: {
    run: () => Promise.reject(new MeshError("NO_AGENT", "No ledger-7 runs.")),
    model: "No ledger-7 runs.",
    customer: "The tool has failed.",
  },
  catches: { run: () => ({ tries: [{ error: leaky() }] }), model: "tries" },
  hangs: {
    run: () => new Promise(() => undefined),
    model: "may have taken effect",
    customer: "may have taken effect",
  },
};
const CALLS = Object.keys(TOOLS).map((name): Call => [name, { cents: "12" }]);

const PLACES: Record<
  string,
  { front?: Pick<AssistantOptions, "tools" | "handoffs">; message: string }
> = {
  "in its own assistant": { message: orders(CALLS) },
  "in a colleague": {
    front: { tools: [{ assistant: "teller" }] },
    message: orders([ask("teller", CALLS)]),
  },
  "after a hand-off": {
    front: { handoffs: [{ assistant: "teller" }] },
    message: orders([["transfer_to_teller"]], CALLS),
  },
};
const WAYS = Object.keys(PLACES).flatMap((place) =>
  [false, true].flatMap((background) => [false, true].map((asks) => ({ place, background, asks }))),
);

it.each(WAYS)(
  "a call is the same $place (background: $background, approved: $asks)",
  async ({ place, background, asks }) => {
    rig.provider.always(obedient);
    const [ruled, ran]: [unknown[], unknown[]] = [[], []];
    const tools = Object.entries(TOOLS).map(([name, one]) =>
      tool(name, {
        description: "Pays",
        input,
        background,
        timeout: "300ms",
        approve(given, scope) {
          ruled.push([given, scope.context, scope.conversation?.user]);
          return asks && given.speed === "instant";
        },
        run(given, scope: RunContext) {
          ran.push([given, scope.context, scope.conversation?.user, scope.timeoutMs]);
          return one.run();
        },
      }),
    );
    const { front, message } = PLACES[place]!;
    const show = { exceptions: true };
    const { mesh } = await rig.host(assistant("teller", { tools, context, show }));
    if (front) await rig.host(assistant("front", { ...front, context, show }));
    const [home, owner] = [front ? "front" : "teller", { user: "ann" }];
    const chat = conversation(mesh, home, "c", owner);

    const { questions } = await chat.send(message, { context: { role: "clerk" } }).result;

    expect(questions.map(({ call }) => call.input)).toEqual(
      asks ? CALLS.map(() => ({ cents: "12" })) : [],
    );
    expect(asks ? ran : []).toEqual([]);
    for (const { id } of questions) await chat.answer(id, true).accepted;
    const unread = () => {
      const prompts = JSON.stringify(rig.provider.calls.map(({ messages }) => messages));
      return Object.values(TOOLS).filter(({ model }) => !prompts.includes(model));
    };
    await expect.poll(unread, PATIENT).toEqual([]);
    expect(JSON.stringify(rig.provider.calls)).not.toMatch(/hunter22|PIN-4711/);
    const given = [{ cents: 1_200, speed: "instant" }, { role: "clerk", region: "eu" }, "ann"];
    expect(ruled).toEqual(CALLS.map(() => given));
    const withTimeout = [...given, 300];
    expect(ran).toEqual(CALLS.map(() => withTimeout));

    // A customer reads a colleague's calls in the colleague's own conversation.
    const [keeper, id] = front?.tools ? ["teller", "front:c"] : [home, "c"];
    const events = await atRest(customerConversation(mesh, keeper, id, owner));
    const calls = events.filter((one) => one.type === "job" || one.type === "tool-result");
    expect(JSON.stringify(calls)).not.toMatch(/hunter22|PIN-4711|ledger-7/);
    const errors = calls.flatMap((one) => {
      if (one.type === "job") return one.job.error ? [[one.job.name, one.job.error]] : [];
      return one.failed ? [[one.call.name, one.output]] : [];
    });
    const expected = Object.entries(TOOLS)
      .filter(([, { customer }]) => customer)
      .map(([name, { customer }]) => [name, expect.stringContaining(customer!)]);
    expect(Object.fromEntries(errors)).toEqual(Object.fromEntries(expected));
  },
);
