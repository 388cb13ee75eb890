import { withinRequest } from "@plexus/core";
import { describe, expect, it } from "vitest";
import { WatchedShop } from "../../../../test/support/watched-shop.ts";

const coded = (code: string) => expect.objectContaining({ code });

async function asked(shop: WatchedShop): Promise<string> {
  return (await shop.chat.ask("refund 500")).questions[0]!.id;
}

async function approveAsUser(shop: WatchedShop) {
  return shop.chat.sendCommand("answer", {
    question: await asked(shop),
    approved: true,
    asUser: true,
  });
}

describe("send", () => {
  it("stores a repeated message once, also for another owner, and names the first one's position", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    await chat.ask("Hi");
    const after = chat.log.recorded.length;

    expect(await chat.sendCommand("send", { text: "Again" }, "id")).toEqual({
      after,
      repeated: false,
    });
    chat.crash();
    expect(await chat.sendCommand("send", { text: "Again" }, "id")).toEqual({
      after,
      repeated: true,
    });
    expect(chat.entries("message")).toHaveLength(2);
  });

  it("refuses another text under a known id", async () => {
    await using shop = new WatchedShop();
    await shop.chat.sendCommand("send", { text: "Hi" }, "id");
    await expect(shop.chat.sendCommand("send", { text: "Ho" }, "id")).rejects.toEqual(
      coded("CONFLICT"),
    );
  });

  it.each([{ text: " \n" }, { text: 5 }, { text: "Hi", whileBusy: "later" }])(
    "refuses %j and stores nothing",
    async (input) => {
      await using shop = new WatchedShop();
      await expect(shop.chat.sendCommand("send", input as never)).rejects.toEqual(
        coded("INVALID_INPUT"),
      );
      expect(shop.chat.entries()).toEqual([]);
    },
  );

  it("takes whileBusy from the message, or else from the assistant", async () => {
    await using shop = new WatchedShop({ whileBusy: "steer" });
    await shop.chat.ask("Hi");
    await shop.chat.ask("Hi", { whileBusy: "wait" });
    expect(shop.chat.entries("message").map((one) => one.whileBusy)).toEqual(["steer", "wait"]);
  });

  it("stores the budgets of its request, so that any owner charges them", async () => {
    await using shop = new WatchedShop();
    const budgets = [{ id: "token-ada", usd: 1 }];
    await withinRequest(budgets, () => shop.chat.sendCommand("send", { text: "Hi" }));
    expect(shop.chat.entries("message")[0]!.request).toEqual({ budgets });
  });

  it("lets 100 messages wait, and refuses the next", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    await chat.sendCommand("send", { text: "wait a" });
    await shop.duringTool(async () => {
      await Promise.all(
        Array.from({ length: 100 }, () => chat.sendCommand("send", { text: "Hi" })),
      );
      await expect(chat.sendCommand("send", { text: "Hi" })).rejects.toEqual(coded("OVERLOADED"));
      await chat.sendCommand("delete", null);
    });
  });
});

describe("regenerate", () => {
  it("is refused in an empty conversation, and during a turn", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    await expect(chat.sendCommand("regenerate", null)).rejects.toEqual(coded("INVALID_INPUT"));
    await chat.sendCommand("send", { text: "wait a" });
    await shop.duringTool(() =>
      expect(chat.sendCommand("regenerate", null)).rejects.toEqual(coded("CONFLICT")),
    );
  });

  it("answers the last message, even if a check has blocked it", async () => {
    await using shop = new WatchedShop({ checked: true });
    const { chat } = shop;
    await chat.ask("say First.");
    await chat.ask("a secret");
    await chat.sendCommand("regenerate", null);

    expect(await chat.lastEnd()).toMatchObject({ text: "Blocked.", blocked: true });
    expect((await chat.state()).messages.map(({ role }) => role).join()).toBe(
      "user,assistant,user",
    );
  });
});

describe("answer", () => {
  it("counts once: its repetition is recognized, and a second answer is refused", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    const given = { question: await asked(shop), approved: false, reason: "No.", by: "ada" };

    const { after } = await chat.sendCommand("answer", given, "id");

    expect(await chat.sendCommand("answer", given, "id")).toEqual({ after, repeated: true });
    await expect(chat.sendCommand("answer", given)).rejects.toEqual(coded("CONFLICT"));
    expect(chat.entries("answer")).toMatchObject([{ approved: false, reason: "No.", by: "ada" }]);
  });

  it("is refused for an unknown question", async () => {
    await using shop = new WatchedShop();
    await asked(shop);
    const answer = shop.chat.sendCommand("answer", { question: "other", approved: true });
    await expect(answer).rejects.toEqual(coded("NO_QUESTION"));
  });

  it("is taken from the user only for the tools in userApproves", async () => {
    await using strict = new WatchedShop();
    await using lenient = new WatchedShop({ userApproves: ["refund"] });

    await expect(approveAsUser(strict)).rejects.toEqual(coded("UNAUTHORIZED"));
    await expect(approveAsUser(lenient)).resolves.toMatchObject({ repeated: false });
  });
});

describe("stop", () => {
  it("ends only the turn that it names, and its repetition spares a later turn", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    expect(await chat.sendCommand("stop", {})).toBe(false);
    await chat.sendCommand("send", { text: "wait a" });
    await shop.duringTool(async () => {
      expect(await chat.sendCommand("stop", { turn: "another" })).toBe(false);
      expect(
        await chat.sendCommand("stop", { turn: chat.entries("turn-start")[0]!.turn }, "id"),
      ).toBe(true);
    });
    await chat.rest();
    await chat.sendCommand("send", { text: "Hi" });

    expect(await chat.sendCommand("stop", {}, "id")).toBe(true);
    await chat.rest();
    expect(chat.entries("turn-end").map(({ status }) => status)).toEqual(["stopped", "completed"]);
  });

  it("withdraws a waiting message that it names, and lets the running turn go on", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    await chat.sendCommand("send", { text: "wait a" }, "first");
    await shop.duringTool(async () => {
      await chat.sendCommand("send", { text: "Hi" }, "second");
      expect(await chat.sendCommand("stop", { asked: "second" })).toBe(false);
    });
    await chat.rest();

    expect(chat.entries("turn-end")).toMatchObject([{ status: "completed", inputs: ["first"] }]);
  });
});

describe("delete", () => {
  it("says whether there was a conversation, and its repetition spares a new one", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    expect(await chat.sendCommand("delete", null)).toBe(false);
    await chat.ask("Hi");
    expect(await chat.sendCommand("delete", null, "id")).toBe(true);
    await chat.ask("Anew");

    expect(await chat.sendCommand("delete", null, "id")).toBe(true);
    expect((await chat.state()).title).toBe("Anew");
  });
});

it("a late deletion erases only the use of the id that it means", async () => {
  await using shop = new WatchedShop();
  const { chat } = shop;
  const [caller, upTo] = [{ chain: ["lead"], conversation: "c", turn: "t" }, 7];
  await chat.ask("Hi", { caller: { ...caller, generation: upTo } });
  expect(await chat.sendCommand("delete", { upTo })).toBe(true);
  await chat.ask("Hi", { caller: { ...caller, generation: upTo + 1 } });
  expect(await chat.sendCommand("delete", { upTo })).toBe(false);
  expect((await chat.state()).messages).toHaveLength(2);
});

describe("report", () => {
  const cost = { inputTokens: 0, outputTokens: 0, costUsd: 0.5 };
  const report = { assistant: "billing", text: "Paid.", waiting: [], asked: [], settled: [], cost };

  it("starts one turn, which bears its cost, and is dropped if there is no conversation", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    expect(await chat.sendCommand("report", report)).toBe(false);
    await chat.ask("Hi");

    expect(await chat.sendCommand("report", report, "id")).toBe(true);
    expect(await chat.sendCommand("report", report, "id")).toBe(true);

    expect(await chat.lastEnd()).toMatchObject({ inputs: ["id"], text: "Noted.", costUsd: 0.5 });
    expect(chat.entries("turn-end")).toHaveLength(2);
  });
});
