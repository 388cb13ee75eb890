import { randomUUID } from "node:crypto";
import { assistant, conversation, type AssistantSpec, type Conversation } from "@plexus/assistant";
import {
  budgetBucket,
  memory,
  openMemory,
  openModels,
  readBudget,
  setBudget,
  tool,
} from "@plexus/llm";
import { scriptedModel } from "@plexus/testing";
import { describe, expect, expectTypeOf, it } from "vitest";
import { z } from "zod";
import { lastOf, shown, useAssistants } from "../../support/assistants.ts";
import { gate, inTurn } from "../../support/mesh.ts";

const rig = useAssistants();
const say = (text: string) => ({ kind: "reply", text }) as const;
const call = (name: string, input: object, text = "") =>
  ({ kind: "reply", text, toolCalls: [{ name, input }] }) as const;
const echo = () => rig.provider.always((request) => say(`re: ${lastOf(request)}`));
const lastPrompt = () => JSON.stringify(rig.provider.calls.at(-1)!.messages);
const allPrompts = () => JSON.stringify(rig.provider.calls.map(({ messages }) => messages));
const everything = async (chat: Conversation) =>
  JSON.stringify([await chat.history(), await Array.fromAsync(chat.follow({ untilIdle: true }))]);

/** A time zone in which no day ends during a test. */
const awayFromMidnight = () => (Math.abs(new Date().getUTCHours() - 12) < 6 ? "UTC" : "Etc/GMT+12");

const limited = (tokens: number) =>
  assistant("capped", {
    budget: { tokens, per: "conversation" },
    maxTokens: 100,
    summary: { maxTokens: 100 },
  });

function counting(work: () => unknown = () => "done") {
  const calls: string[] = [];
  const made = tool("book", {
    description: "Books a table",
    input: z.object({ table: z.string() }),
    run: ({ table }) => (calls.push(table), work()),
  });
  return { made, calls };
}

describe("the options of an assistant", () => {
  it.each<[object, RegExp]>([
    [{ budget: { usd: 1 } }, /per is one of/],
    [{ budget: { per: "day" } }, /usd or tokens/],
    [{ budget: { usd: NaN, per: "day" } }, /usd or tokens/],
    [{ budget: { token: 1, per: "day" } }, /Did you mean "?tokens/],
    [{ budget: { usd: 1, per: "day", timeZone: "Mars" } }, /not a time zone/],
    [{ budget: [1, 2].map((usd) => ({ usd, per: "day" })) }, /same per/],
    [{ checks: { befor: () => true } }, /Did you mean "?before/],
    [{ checks: () => true }, /checks is/],
    [{ checks: { after: [undefined] } }, /functions/],
    [{ memory: "guests" }, /memory\("guests"\)/],
    [{ output: { type: "object" } }, /zod/],
  ])("refuse what would not do what it says (%#)", (spec, problem) => {
    expect(() => assistant("desk", spec as AssistantSpec)).toThrow(problem);
  });
});

describe("a budget", () => {
  it("fails turns until it is raised, is apart for each user, and outlasts a deletion", async () => {
    const budget = [
      { tokens: 2_000, per: "day", timeZone: awayFromMidnight() },
      { usd: 1, per: "turn" },
    ] as const;
    const { mesh } = await rig.host(assistant("daily", { budget, maxTokens: 100 }));
    echo();
    const chat = (id: string, user?: string) =>
      conversation(mesh, "daily", id, { tenant: "acme", user });
    const [bucket, name] = [budgetBucket(mesh), "day:user:daily:acme/a%2Fb%7Ec"];
    const ada = chat("one", "a/b~c");
    const long = "word ".repeat(200);

    let [answered, refusal]: [number, unknown] = [0, undefined];
    for (; answered < 50; answered++) {
      refusal = await ada.send(long).result.then(
        () => undefined,
        (error: unknown) => error,
      );
      await ada.delete();
      if (refusal) break;
    }

    expect(refusal).toMatchObject({ code: "BUDGET_EXCEEDED", details: { budget: name } });
    expect(answered).toBeGreaterThan(0);
    expect(rig.provider.count).toBe(answered);
    expect((await readBudget(bucket, name))!.spent.tokens).toBeLessThanOrEqual(2_000);
    const other = chat("two", "a/b~c");
    await expect(other.send(long).result).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
    await inTurn(
      ["bob", undefined, "語/".repeat(100)],
      (user) => chat("one", user).send(long).result,
    );
    await setBudget(bucket, name, { tokens: 50_000 });
    expect((await other.regenerate().result).text).toContain("re: word");
  });

  it("of a conversation follows the definition to the next host, and counts summaries", async () => {
    const first = await rig.host(limited(50));
    echo();
    const chat = conversation(first.mesh, "capped", "c");
    await expect(chat.send("hi").result).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
    expect(rig.provider.count).toBe(0);

    await first.drain();
    await rig.host(limited(50_000));

    const ends = [await chat.regenerate().result];
    expect(ends[0]!.text).toBe("re: hi");
    await inTurn([1, 2], async () => ends.push(await chat.send("word ".repeat(100)).result));
    expect(rig.provider.count).toBeGreaterThan(3); // with summaries
    const report = await readBudget(budgetBucket(first.mesh), "chat:capped:c");
    expect(report!.spent.tokens).toBe(
      ends.reduce((sum, one) => sum + one.inputTokens + one.outputTokens, 0),
    );
  });
});

describe("a memory", () => {
  it("tells a user's facts in that user's other conversations, and in nobody else's", async () => {
    const Guests = memory("guests");
    const { mesh } = await rig.host(assistant("host", { memory: Guests }));
    const tell = async (id: string, owner: object, text: string) => {
      rig.provider.next(call("remember", { text }), say("Noted."));
      await conversation(mesh, "host", id, owner).send("Note this.").result;
    };
    const knows = async (id: string, owner: object) => {
      await conversation(mesh, "host", id, owner).send("A table, please.").result;
      return rig.provider.calls.at(-1)!.messages[0]!.text.match(/Likes \w+/g) ?? [];
    };
    await tell("c", { tenant: "t", user: "ada" }, "Likes figs.");
    await tell("c", { user: "t/ada" }, "Likes plums.");
    await tell("ada", { tenant: "t" }, "Likes pears.");
    echo();

    expect(await knows("d", { tenant: "t", user: "ada" })).toEqual(["Likes figs"]);
    expect(await knows("d", { user: "t/ada" })).toEqual(["Likes plums"]);
    expect(await knows("ada", { tenant: "t" })).toEqual(["Likes pears"]);
    const strangers = [
      { user: "ada" },
      { user: "t%2Fada" },
      { tenant: "t" },
      { user: "/".repeat(200) },
    ];
    await inTurn(strangers, async (owner) => expect(await knows("d", owner)).toEqual([]));
    const kept = await openMemory(mesh, Guests).about("ada", { tenant: "t" }).list();
    expect(kept).toMatchObject([{ text: "Likes figs." }]);
  });
});

describe("an output schema", () => {
  it("gives a typed value after tools, repairs an answer once, and counts all that was paid", async () => {
    const book = counting();
    const output = z.object({ table: z.string(), at: z.date() });
    const desk = assistant("typed", { tools: [book.made], output });
    const { mesh } = await rig.host(desk);
    const good = '{"table":"T4","at":"2030-01-02T19:00:00.000Z"}';
    rig.provider.next(call("book", { table: "T4" }), say("Booked!"), say(good));
    const chat = conversation(mesh, desk, "c");

    const turn = chat.send("A table, please.");
    const events = await Array.fromAsync(turn);
    const result = await turn.result;

    expectTypeOf(result.output).toEqualTypeOf<z.output<typeof output> | undefined>();
    expect(result.output).toEqual({ table: "T4", at: new Date("2030-01-02T19:00:00Z") });
    expect(shown(events)).toEqual([good]);
    expect(book.calls).toEqual(["T4"]);
    const replies = events.filter((one) => one.type === "reply");
    expect(result.outputTokens).toBe(replies[0]!.outputTokens + replies[1]!.outputTokens);

    rig.provider.always(say('{"table":4}'));
    const failing = chat.send("Another one.");
    const end = (await Array.fromAsync(failing)).at(-1);
    expect(end).toMatchObject({ status: "failed", error: { code: "INVALID_OUTPUT" }, text: "" });
    expect(end).not.toMatchObject({ outputTokens: 0 });
    expect(rig.provider.count).toBe(5);
  });
});

describe("a check before the model", () => {
  it("keeps what it blocks, rewrites, holds or fails on from the model, in every turn", async () => {
    const [working, reached] = [gate(), gate()];
    const book = counting(() => (reached.open(), working.opened));
    const checking = gate();
    const desk = assistant("guarded", {
      tools: [book.made],
      checks: {
        before: [
          ({ text }) => (text.includes("lawyer") ? { ask: "Legal", say: "One moment." } : true),
          ({ text }) => ({ rewrite: text.replaceAll(/\d{4}/g, "####") }),
          async ({ text }, { conversation: { user } }) => {
            if (text.includes("SECRET crash")) throw new Error(text);
            if (text.includes("SECRET false")) return false as never;
            if (text.includes("SECRET slow")) await (checking.open(), gate().opened);
            return text.includes("SECRET") ? { block: `No, ${user}: ${text}` } : undefined;
          },
        ],
      },
    });
    const { mesh } = await rig.host(desk);
    echo();
    const chat = conversation(mesh, desk, "c", { user: "ada" });

    expect(await chat.send("SECRET lawyer").result).toMatchObject({
      status: "completed",
      blocked: true,
      text: "No, ada: SECRET lawyer",
      questions: [],
    });
    await inTurn(["SECRET crash", "SECRET false"], (text) =>
      expect(chat.send(text).result).rejects.toMatchObject({ code: "AGENT_FAILED" }),
    );
    const slow = chat.send("SECRET slow");
    await checking.opened;
    await chat.stop();
    expect((await slow.result).status).toBe("stopped");
    const held = await chat.send("My lawyer has 9876").result;
    const refused = await chat.send("A REFUSED lawyer").result;
    expect(held).toMatchObject({ text: "One moment.", questions: [{ call: { name: "check" } }] });
    const { questions } = await mesh.questions.list({ from: desk.name });
    expect(questions.at(-1)!.text).toMatch(
      /^May this message pass for ada in conversation c\? If you refuse, the user will read your reason\. Reason: ".+" Text: My lawyer has ####$/,
    );
    expect(await chat.answer(refused.questions[0]!.id, false).result).toMatchObject({
      blocked: true,
    });
    expect(rig.provider.count).toBe(0);
    await chat.regenerate().result;

    rig.provider.next(call("book", { table: "T1" }));
    const turn = chat.send("Card 9876");
    await reached.opened;
    const blocked = chat.send("SECRET steering", { whileBusy: "steer" });
    await Promise.all([blocked.accepted, chat.send("Pin 9876", { whileBusy: "steer" }).accepted]);
    working.open();
    expect((await turn.result).text).toBe("re: Pin ####");
    expect((await blocked.result).blocked).toBe(true);
    expect(allPrompts()).not.toContain("lawyer");

    const question = held.questions[0]!.id;
    await expect(chat.answer(question, true, { asUser: true }).result).rejects.toMatchObject({
      code: "UNAUTHORIZED",
    });
    expect((await chat.answer(question, true).result).text).toBe("re: My lawyer has ####");
    await chat.send("Bye").result;
    expect(lastPrompt()).toMatch(/Card ####.*Pin ####.*My lawyer has ####.*Bye/);
    expect(allPrompts()).not.toMatch(/SECRET|REFUSED|(?:has|Card|Pin) 9876/);
  });
});

describe("a check after the model", () => {
  it("lets no reader see what it has not let pass, and a person release a reply with its calls", async () => {
    const book = counting();
    const desk = assistant("watched", {
      tools: [book.made],
      checks: {
        after({ text }) {
          if (text.includes("crash")) throw new Error(text);
          if (text.includes("rude")) return { block: "I cannot say that." };
          if (text.includes("promise")) return { ask: `It says: ${text}` };
          return { rewrite: text.replace("SECRET", "***") };
        },
      },
    });
    const { mesh } = await rig.host(desk);
    const chat = conversation(mesh, desk, "c");
    const live: unknown[] = [];
    const turnOf = async (...replies: Parameters<typeof rig.provider.next>) => {
      rig.provider.next(...replies);
      const events = await Array.fromAsync(chat.send("Go on."));
      live.push(...events);
      return events.findLast((one) => one.type === "turn-end")!;
    };

    expect(await turnOf(say("The code is SECRET."))).toMatchObject({ text: "The code is ***." });
    expect(await turnOf(call("book", { table: "SECRET" }, "A rude SECRET"))).toMatchObject({
      text: "I cannot say that.",
      blocked: true,
    });
    const failed = await turnOf(say("SECRET crash"));
    expect(failed).toMatchObject({ status: "failed", text: "" });
    expect(failed.costUsd).toBeGreaterThan(0);
    const { questions } = await turnOf(call("book", { table: "promised" }, "I promise."));
    expect((await turnOf(say("Still here."))).text).toBe("Still here.");
    expect(JSON.stringify(live) + (await everything(chat))).not.toMatch(/SECRET|promise/);
    expect(book.calls).toEqual([]);
    expect(JSON.stringify(await mesh.questions.list())).toContain("It says: I promise.");

    rig.provider.next(say("Booked, SECRET."));
    const released = await Array.fromAsync(chat.answer(questions[0]!.id, true));
    expect(shown(released)).toEqual(["I promise.", "Booked, ***."]);
    expect(book.calls).toEqual(["promised"]);
    expect(rig.provider.count).toBe(6);
  });

  it("is not asked again by the next host, and neither is the model", async () => {
    const [checking, decided] = [gate(), gate()];
    const asked: string[] = [];
    const desk = assistant("moved", {
      output: z.object({ code: z.string() }),
      budget: { tokens: 100_000, per: "conversation" },
      checks: {
        after: [
          async ({ text }) => {
            asked.push("first");
            await (checking.open(), decided.opened);
            return { rewrite: text.replace("SECRET", "***") };
          },
          ({ text }) => void asked.push(text),
        ],
      },
    });
    const first = await rig.host(desk);
    rig.provider.next(say('{"code":"SECRET"}'));
    const chat = conversation(await rig.meshes.join(), desk, randomUUID(), { user: randomUUID() });
    const { result } = chat.send("The code, please.");
    await checking.opened;

    const drained = first.drain();
    await rig.host(desk);
    decided.open();
    await drained;

    expect((await result).output).toEqual({ code: "***" });
    expect(asked).toEqual(["first", '{"code":"***"}']);
    expect(rig.provider.count).toBe(1);
  });
});

it.each([
  ["an object", scriptedModel(["a", "b"])],
  ["a function that returns objects", () => scriptedModel(["a"])],
])("the budgets of llm apply to a model that is %s", async (_, model) => {
  const fleet = await rig.meshes.join();
  await using llm = await openModels({ fleet, groups: {}, budgets: { tenant: { tokens: 1e6 } } });
  await setBudget(budgetBucket(fleet), "tenant:poor", { tokens: 1 });
  const { mesh, drain } = await rig.host(assistant("own", { model }), { llm });
  const ask = (tenant: string) => conversation(mesh, "own", "c", { tenant }).send("Hello").result;
  await expect(ask("poor")).rejects.toMatchObject({ details: { budget: "tenant:poor" } });
  expect((await ask("rich")).text).toBe("a");
  await drain();
});
