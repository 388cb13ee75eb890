import { assistant, conversation, type AssistantChecks } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { lastOf, useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const call = (name: string, input: object = {}) =>
  ({ kind: "reply", text: "", toolCalls: [{ name, input }] }) as const;
const pay = tool("pay", { description: "Pays", input: z.object({}), approve: true, run: () => 1 });
const allRead = () => JSON.stringify(rig.provider.calls.map(({ body }) => body));
const CARD = "4111111111111111";
const refusal = { approved: false, reason: `Take the card ${CARD}.` };

/** A check that lets every text without the card's number pass. */
function guarding(verdict: (text: string) => unknown): AssistantChecks {
  return { before: ({ text }) => (text.includes(CARD) ? (verdict(text) as true) : true) };
}
const masking = guarding((text) => ({ rewrite: text.replace(CARD, "[card]") }));

async function refused(checks: AssistantChecks, asUser: boolean) {
  const { mesh } = await rig.host(
    assistant("shop", { tools: [pay], userApproves: ["pay"], checks }),
  );
  rig.provider.next(call("pay"));
  const chat = conversation(mesh, "shop", "c");
  const [question] = (await chat.send("Pay.").result).questions;
  const end = await chat.answer(question!.id, refusal, { asUser }).result;
  const read = lastOf(rig.provider.calls.at(-1)!);
  await chat.send("Thanks.").result;
  return { end, read };
}

describe("the reason with which a call is refused", () => {
  it.each<[string, AssistantChecks, RegExp]>([
    ["rewrites", masking, /refused.*user's words: "Take the card \[card]\."/],
    ["blocks", guarding(() => ({ block: "No." })), /refused.*withheld/],
    ["holds", guarding(() => ({ ask: "A card." })), /refused.*withheld/],
    ["fails on", guarding(() => Promise.reject(new Error("down"))), /refused.*withheld/],
  ])("never reaches the model as the user wrote it, if a check %s it", async (_, checks, note) => {
    const { end, read } = await refused(checks, true);
    expect(read).toMatch(note);
    expect(end).toMatchObject({ status: "completed", questions: [] });
    expect(allRead()).not.toContain(CARD);
  });

  it("is not checked if staff have written it", async () => {
    expect((await refused(masking, false)).read).toContain(`Reason: ${refusal.reason}`);
  });

  it("passes the checks of the user's assistant before another assistant reads it", async () => {
    const billing = assistant("billing", { tools: [pay], userApproves: ["pay"] });
    await rig.host(billing);
    const { mesh } = await rig.host(assistant("shop", { tools: [billing], checks: masking }));
    rig.provider.next(call("ask_billing", { message: "Pay." }), call("pay"));
    const chat = conversation(mesh, "shop", "c");
    const [question] = (await chat.send("Pay.").result).questions;

    await chat.answer(question!.id, refusal, { asUser: true }).result;

    expect(allRead()).toContain("Take the card [card].");
    expect(allRead()).not.toContain(CARD);
  });
});

it("a spreadsheet's export reaches the model as its text, or is refused with its encoding", async () => {
  const { mesh } = await rig.host(assistant("shop"));
  const chat = conversation(mesh, "shop", "c");
  const send = (data: Buffer) => {
    const attachments = [{ mediaType: "application/vnd.ms-excel", name: "a.csv", data }];
    return chat.send("Sum it.", { attachments });
  };
  const text = "Müller;12\r\n".repeat(2_000);

  await send(Buffer.from(`\uFEFF${text}`, "utf16le")).result;

  expect(lastOf(rig.provider.calls.at(-1)!)).toBe(`Sum it.\n\nFile a.csv:\n${text}`);
  await expect(send(Buffer.from(text, "latin1")).accepted).rejects.toMatchObject({
    code: "INVALID_INPUT",
    message: expect.stringMatching(/^a\.csv is not in UTF-8.*Windows-1252/),
  });
});
