import { assistant, conversation, type AssistantSpec } from "@plexus/assistant";
import { budgetBucket, setBudget, tool } from "@plexus/llm";
import { describe, expect, it, vi } from "vitest";
import { z } from "zod";
import { lastOf, useAssistants } from "../../support/assistants.ts";
import { gate } from "../../support/mesh.ts";

const rig = useAssistants();
const call = (name: string, input: object = {}) =>
  ({ kind: "reply", text: "", toolCalls: [{ name, input }] }) as const;
const never = () => new Promise<never>(() => undefined);

function refunding(input: z.ZodType = z.object({}), output: unknown = "refunded") {
  const run = vi.fn<(input: unknown) => unknown>(() => output);
  return { run, refund: tool("refund", { description: "Refunds", input, approve: true, run }) };
}

/** Serves an assistant, and has its model call `refund`. */
async function asked(spec: AssistantSpec, input: object = {}) {
  const host = await rig.host(assistant("support", spec));
  rig.provider.next(call("refund", input));
  const chat = conversation(await rig.meshes.join(), "support", "c");
  const [question] = (await chat.send("Refund.").result).questions;
  return { ...host, chat, id: question!.id };
}

describe("an approved call", () => {
  it("fails visibly, and does not run, if a deploy has renamed one of its fields", async () => {
    const old = refunding(z.object({ dollars: z.number().optional() }));
    const now = refunding(z.object({ amount: z.number().optional() }));
    const { chat, id, drain } = await asked({ tools: [old.refund] }, { dollars: 5 });
    await drain();
    await rig.host(assistant("support", { tools: [now.refund] }));

    const events = await Array.fromAsync(chat.answer(id, true));

    const output = expect.stringContaining("has not run");
    expect(events).toContainEqual(expect.objectContaining({ question: id, failed: true, output }));
    expect(now.run).not.toHaveBeenCalled();
  });

  it("has its outcome told to the user although the budget is spent", async () => {
    const { refund, run } = refunding(undefined, "card 4242");
    const budget = { tokens: 50_000, per: "day" } as const;
    const { chat, id, mesh } = await asked({ tools: [refund], budget });
    await setBudget(budgetBucket(mesh), "day:user:support:/", { tokens: 1 });
    await expect
      .poll(() => chat.send("Hi").result.then(String, ({ code }) => code))
      .toBe("BUDGET_EXCEEDED");

    const events = await Array.fromAsync(chat.answer(id, true));

    const text = "The call refund({}) was approved, and has run.";
    expect(events.slice(-3)).toMatchObject([
      { type: "text", text },
      { type: "reply", text, finishReason: "notice", costUsd: 0 },
      { type: "turn-end", text, status: "failed", error: { code: "BUDGET_EXCEEDED" } },
    ]);
    expect(run).toHaveBeenCalledOnce();
  });

  it("is told to the model without its result if a filter refuses that", async () => {
    const { chat, id } = await asked({ tools: [refunding(undefined, "forbidden").refund] });
    const body = { error: { code: "content_filter", message: "Filtered." } };
    rig.provider.always((one) =>
      lastOf(one).includes("forbidden") ? { kind: "status", status: 400, body } : undefined,
    );

    const { text, leftOut } = await chat.answer(id, true).result;

    expect(text).toMatch(/refund.*was approved, and has run/);
    expect(leftOut).toMatchObject([{ what: "result", why: "refused" }]);
  });

  it("of a speaker that has no host waits for one, also when a message replaces its turn", async () => {
    const { refund, run } = refunding();
    const billing = assistant("billing", { tools: [refund] });
    const speaker = await rig.host(billing);
    rig.provider.next(call("transfer_to_billing"));
    const { chat, id } = await asked({ handoffs: [billing] });
    await speaker.drain();

    await chat.answer(id, true).accepted;
    const next = chat.send("Any news?", { whileBusy: "replace" });
    await next.accepted;
    await rig.host(billing);

    await next.result;
    expect(run).toHaveBeenCalledOnce();
  });
});

describe("a function that never returns", () => {
  it("times out in the instructions, where its signal fires", async () => {
    const signals: AbortSignal[] = [];
    const { mesh } = await rig.host(
      assistant("support", {
        toolTimeout: "50ms",
        instructions: (_, { signal }) => (signals.push(signal) === 1 ? never() : "Help."),
      }),
    );
    const chat = conversation(mesh, "support", "c");
    await expect(chat.send("Hi").result).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(signals[0]!.aborted).toBe(true);
    expect((await chat.regenerate().result).status).toBe("completed");
  });

  it("refuses the call in an approval rule", async () => {
    const run = vi.fn<() => void>();
    const pay = tool("pay", { description: "Pays", input: z.object({}), approve: never, run });
    const { mesh } = await rig.host(assistant("support", { tools: [pay], toolTimeout: "50ms" }));
    rig.provider.next(call("pay"));
    const { questions } = await conversation(mesh, "support", "c").send("Pay.").result;
    expect(lastOf(rig.provider.calls.at(-1)!)).toMatch(/rule has not returned/);
    expect(questions).toEqual([]);
    expect(run).not.toHaveBeenCalled();
  });

  it.each(["instructions", "approve", "run"])("in %s outlasts no deletion", async (where) => {
    const begun = gate();
    let hangs = true;
    const at =
      <T>(place: string, value: T) =>
      (): T | Promise<T> => {
        if (place !== where || !hangs) return value;
        begun.open();
        return never();
      };
    const spec = { description: "Pays", input: z.object({}), approve: at("approve", false) };
    const tools = [tool("pay", { ...spec, run: at("run", "paid") })];
    const instructions = at("instructions", "Help.");
    const { mesh } = await rig.host(
      assistant("support", { tools, instructions, toolTimeout: "1h" }),
    );
    const chat = conversation(mesh, "support", "c");
    rig.provider.always((request) => (lastOf(request) === "Pay." ? call("pay") : undefined));
    await chat.send("Pay.").accepted;
    await begun.opened;
    hangs = false;

    await chat.delete();

    expect((await chat.send("Hello.").result).status).toBe("completed");
  });
});
