import {
  assistant,
  conversation,
  serve,
  type Conversation,
  type TurnResult,
} from "@plexus/assistant";
import { openModels, tool } from "@plexus/llm";
import type { StubBehaviour, StubRequest } from "@plexus/testing";
import { describe, expect, it, vi } from "vitest";
import { z } from "zod";
import { lastOf, useAssistants } from "../../support/assistants.ts";
import { pdf, png } from "../../support/files.ts";
import { upTo } from "../../support/mesh.ts";

const rig = useAssistants();
const say = (text: string) => ({ kind: "reply", text }) as const;
const summary = { kind: "reply", json: { summary: "They talked.", decisions: [] } } as const;
const refuse = (message: string, code?: string): StubBehaviour => {
  return { kind: "status", status: 400, body: { error: { message, code } } };
};
const filtered = refuse("The prompt was filtered.", "content_filter");
const tooLong = refuse("The prompt is too long.", "context_length_exceeded");
const rawOf = (request: StubRequest) => JSON.stringify(request.body);
const lastSent = () => rawOf(rig.provider.calls.at(-1)!);
const contract = {
  mediaType: "application/pdf",
  name: "lease.pdf",
  data: pdf(300).subarray(0, 900),
};
const link = { mediaType: "image/png", name: "receipt.png", url: "https://files.example/r.png" };

async function chatWith(spec: Parameters<typeof assistant>[1] = {}) {
  const host = await rig.host(assistant("support", spec));
  return { ...host, chat: conversation(host.mesh, "support", "c") };
}

/** How many requests a piece of work causes. */
async function requestsOf(work: () => Promise<unknown>): Promise<number> {
  const before = rig.provider.count;
  await work();
  return rig.provider.count - before;
}

/** Sends messages of 500 tokens, and returns the ends of their turns. */
async function talk(chat: Conversation, turns: number): Promise<TurnResult[]> {
  const ends: TurnResult[] = [];
  for (const n of upTo(turns))
    ends.push(await chat.send(`Part ${n}: ${"word ".repeat(400)}`).result);
  return ends;
}

describe("an item that the provider refuses", () => {
  it("is left out alone, is told to readers, and is tried again after an hour", async () => {
    const { chat } = await chatWith();
    await chat.send("Two files.", { attachments: [link, contract] }).result;
    const expired = refuse(`Error while downloading ${link.url}.`);
    rig.provider.always((request) => (rawOf(request).includes(link.url) ? expired : say("Yes.")));

    const { leftOut, text } = await chat.send("Still there?").result;

    expect([text, leftOut]).toEqual([
      "Yes.",
      [{ what: "file", name: "receipt.png", why: "refused", count: 1 }],
    ]);
    expect(lastSent()).toContain(contract.data.toString("base64"));
    expect((await chat.history()).events.at(-1)).toMatchObject({ leftOut });
    expect(await requestsOf(() => chat.send("And now?").result)).toBe(1);

    rig.provider.always(say("Yes."));
    const now = Date.now;
    vi.spyOn(Date, "now").mockImplementation(() => now() + 3_600_000);
    const later = await chat.send("And later?").result.finally(() => vi.restoreAllMocks());
    expect([later.leftOut, lastSent()]).toEqual([undefined, expect.stringContaining(link.url)]);
  });

  it("reaches a later model that can read it", async () => {
    const { chat, mesh, drain } = await chatWith();
    const photo = { mediaType: "image/png", data: png(800, 600, 20_000) };
    const blind = refuse("This model does not support image input.");
    rig.provider.always((one) =>
      one.model === "stub" && rawOf(one).includes("image_url") ? blind : undefined,
    );
    await expect(chat.send("Look.", { attachments: [photo] }).result).rejects.toThrow(/image/);
    await chat.send("Hello?").result;
    await drain();

    await using llm = await openModels({
      fleet: mesh,
      model: { model: "seeing", baseUrl: rig.provider.url },
    });
    await using _ = await serve(mesh, assistant("support"), { llm });

    expect((await chat.send("Can you see it now?").result).leftOut).toBeUndefined();
    expect(lastSent()).toContain(photo.data.toString("base64"));
  });

  it("may be a tool's result: the turn is answered, and the tool does not run again", async () => {
    const run = vi.fn<() => string>(() => "A forbidden page.");
    const browse = tool("browse", { description: "Reads", input: z.object({}), run });
    const { chat } = await chatWith({ tools: [browse] });
    rig.provider.next({ kind: "reply", toolCalls: [{ name: "browse", input: {} }] });
    rig.provider.always((one) => (rawOf(one).includes("forbidden") ? filtered : say("I cannot.")));

    const end = await chat.send("Read it.").result;

    expect(end.leftOut).toEqual([{ what: "result", name: "browse", why: "refused", count: 1 }]);
    expect([run.mock.calls.length, rig.provider.count]).toEqual([1, 3]);
  });

  it("is not blamed for a refusal that passes", async () => {
    const { chat } = await chatWith();
    await chat.send("My number is 4711.").result;
    rig.provider.next(refuse("Bad request."));
    expect((await chat.send("Which?").result).leftOut).toBeUndefined();
    expect(lastSent()).toContain("4711");
  });

  it("hides the history from one turn only, if a filter declines twice by chance", async () => {
    const { chat } = await chatWith();
    await chat.send("My number is 4711.").result;
    rig.provider.next(filtered, filtered);
    expect((await chat.send("Hello.").result).leftOut).toMatchObject([
      { what: "message", count: 2 },
    ]);
    await chat.send("Which number?").result;
    expect(lastSent()).toContain("4711");
  });
});

describe("a summary", () => {
  it("does not begin because of a file, and leaves the file with the model", async () => {
    const { chat } = await chatWith({ summary: { maxTokens: 2_000 } });
    rig.provider.always(({ schema }) => (schema ? summary : say("Yes.")));
    await chat.send("Read this.", { attachments: [contract] }).result;
    expect(await requestsOf(() => chat.send("Page 12?").result)).toBe(1);

    await talk(chat, 12);

    expect(lastSent()).toContain("They talked.");
    expect(lastSent()).not.toContain("Read this.");
    expect(lastSent()).toContain(contract.data.toString("base64"));
  });

  it("is written as soon as a small model is full, so no message goes unread", async () => {
    const { chat } = await chatWith();
    rig.provider.always((request) => {
      if (rawOf(request).length > 16_000) return tooLong;
      return request.schema ? summary : say("Yes.");
    });

    const ends = await talk(chat, 20);

    expect(ends.flatMap(({ leftOut }) => leftOut ?? [])).toEqual([]);
    expect(rig.provider.calls.filter((one) => rawOf(one).length > 16_000)).toHaveLength(1);
  });

  it("follows the context in the price list before the provider refuses anything", async () => {
    const mesh = await rig.meshes.join();
    const model = {
      provider: "openai",
      model: "gpt-4",
      apiKey: "none",
      baseUrl: rig.provider.url,
    } as const;
    await using llm = await openModels({ fleet: mesh, model });
    await using _ = await serve(mesh, assistant("support"), { llm });
    rig.provider.always((one) => (rawOf(one).includes("You summarise") ? summary : say("Yes.")));

    await talk(conversation(mesh, "support", "c"), 20);

    expect(Math.max(...rig.provider.calls.map((one) => rawOf(one).length / 4))).toBeLessThan(8_192);
  });

  it("that fails costs old messages their place in the prompt, until it works again", async () => {
    const onSummary = vi.fn<() => void>(() => {
      throw new Error("The callback is broken.");
    });
    const { chat } = await chatWith({ summary: { maxTokens: 1_000, onSummary } });
    rig.provider.always(({ schema }) => (schema ? refuse("Unknown field.") : say("Yes.")));

    const ends = await talk(chat, 16);

    expect(ends.at(-1)!.leftOut).toContainEqual(expect.objectContaining({ why: "size" }));
    expect(lastSent().length / 4).toBeLessThan(3_000);
    expect(onSummary).toHaveBeenCalledWith(undefined);
    rig.provider.always(({ schema }) => (schema ? summary : say("Yes.")));
    const mended = rig.provider.count;
    expect((await chat.send("Hello.").result).leftOut).toBeUndefined();
    expect(rawOf(rig.provider.calls[mended]!)).toContain("Part 0:");
  });

  it("skips a portion that its model's filter refuses, and goes on with the next", async () => {
    const { chat } = await chatWith({ summary: { maxTokens: 1_000 } });
    rig.provider.always((request) => {
      if (!request.schema) return say("Yes.");
      return rawOf(request).includes("Part 0:") ? filtered : summary;
    });
    await talk(chat, 8);
    expect(lastSent()).toContain("They talked.");
  });
});

describe("regenerate()", () => {
  it("answers the message that the provider has refused, and later turns read it", async () => {
    const { chat } = await chatWith();
    await chat.send("Where is A7?").result;
    rig.provider.always(refuse("Invalid schema."));
    await expect(chat.send("Cancel B9.").result).rejects.toThrow(/Invalid schema/);
    rig.provider.always((request) => say(`re: ${lastOf(request)}`));

    expect((await chat.regenerate().result).text).toBe("re: Cancel B9.");
    expect((await chat.send("Thanks.").result).leftOut).toBeUndefined();
  });

  it("checks a message again whose check has failed, and never lets a blocked one through", async () => {
    const verdict = vi.fn<() => Promise<true | { block: string }>>();
    verdict.mockRejectedValue(new Error("The moderation service is down."));
    const { chat } = await chatWith({ checks: { before: () => verdict() } });
    await expect(chat.send("Cancel B9.").result).rejects.toMatchObject({ code: "AGENT_FAILED" });

    verdict.mockResolvedValue({ block: "No." });
    expect(await chat.regenerate().result).toMatchObject({ blocked: true, text: "No." });
    expect(rig.provider.count).toBe(0);
    verdict.mockResolvedValue(true);
    await chat.regenerate().result;
    expect(rig.provider.calls.at(-1)!.messages.map(({ text }) => text)).toEqual(["Cancel B9."]);
  });
});

it("a history that outgrows the budget of one turn is cut to it", async () => {
  const { chat } = await chatWith({ maxTokens: 100, budget: { tokens: 6_000, per: "turn" } });
  rig.provider.always(({ schema }) => (schema ? summary : say("Yes.")));
  const ends = await talk(chat, 20);
  expect(ends.map(({ text }) => text)).toEqual(upTo(20).map(() => "Yes."));
});

it("a message that makes the provider fail with 500 does not fail the next one", async () => {
  const { chat } = await chatWith();
  const broken = { kind: "status", status: 500 } as const;
  rig.provider.always((request) => (rawOf(request).includes("Glitch") ? broken : say("Yes.")));
  await chat.send("Hello.").result;
  await expect(chat.send("Glitch.").result).rejects.toMatchObject({ code: "MODEL_FAILED" });

  expect((await chat.send("Hello again.").result).leftOut).toMatchObject([{ what: "message" }]);
});

it("tells the readers of old files that a provider's limit has displaced, and keeps the newest", async () => {
  const { chat } = await chatWith();
  const tooMany = refuse("This model supports up to 2 images");
  rig.provider.always((request) =>
    rawOf(request).split("data:image").length > 3 ? tooMany : undefined,
  );
  const send = (name: string) =>
    chat.send("Look", { attachments: [{ mediaType: "image/png", name, data: png(90, 90) }] })
      .result;
  for (const name of ["a.png", "b.png"]) await send(name);
  expect((await send("c.png")).leftOut).toEqual([
    { what: "file", name: "a.png", why: "size", count: 1 },
  ]);
});
