// Conversations that end in the same way wherever their owner is interrupted.
import type { ConversationEntry } from "@plexus/core";
import type { ShopOptions, WatchedShop } from "./watched-shop.ts";

/** A conversation with the assistant of `WatchedShop`. */
export interface Scenario {
  readonly options?: ShopOptions;
  play(shop: WatchedShop): Promise<unknown>;
  /** The result of {@link outlineOf}, with " | " between the entries. */
  readonly outline: string;
}

const PICTURE = { mediaType: "image/png", data: "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJ" };
const LONG = "A long story. ".repeat(40);

/** Describes the visible entries in a few words each. */
export function outlineOf(entries: readonly ConversationEntry[]): string {
  return entries.flatMap(wordsOf).join(" | ");
}

function wordsOf(entry: ConversationEntry): string[] {
  switch (entry.type) {
    case "message":
      return [`> ${entry.text.slice(0, 40).replace(/\..*/, "")}`];
    case "reply": {
      const said = entry.text || `calls ${entry.toolCalls.map(({ id }) => id).join(" ")}`;
      return [said + (entry.leftOut ?? []).map(({ what }) => ` (no ${what})`).join("")];
    }
    case "tool-result":
      return [`${entry.call.id} ${entry.failed ? "failed" : "ran"}`];
    case "turn-end":
      return [entry.status + (entry.summary ? " with summary" : "")];
    default:
      return /^(question|answer|steer|regenerate|deleted)$/.test(entry.type) ? [entry.type] : [];
  }
}

function asks(...texts: string[]): Scenario["play"] {
  return async ({ chat }) => {
    for (const text of texts) await chat.ask(text);
  };
}

function decides(text: string, approved: boolean): Scenario["play"] {
  return async (shop) => {
    await shop.chat.ask(text);
    await shop.answer(approved);
  };
}

function interjects(text: string, whileBusy: "wait" | "steer" | "replace"): Scenario["play"] {
  return async (shop) => {
    await shop.chat.sendCommand("send", { text: "wait a" });
    await shop.duringTool(() => shop.chat.sendCommand("send", { text, whileBusy }));
  };
}

const asked = (amount: number) =>
  `> refund ${amount} | calls refund-${amount} | question | Done. | completed`;

export const SCENARIOS: Record<string, Scenario> = {
  "two plain answers": {
    play: asks("Hi", "say Bye."),
    outline: "> Hi | Hello. | completed | > say Bye | Bye. | completed",
  },
  "parallel tools, of which one fails": {
    play: asks("lookup broken, lookup slow"),
    outline:
      "> lookup broken, lookup slow | calls lookup-broken lookup-slow | lookup-broken failed | lookup-slow ran | Done. | completed",
  },
  "a call that its rule lets pass": {
    play: asks("refund 5"),
    outline: "> refund 5 | calls refund-5 | refund-5 ran | Done. | completed",
  },
  "an approved call": {
    play: decides("refund 500", true),
    outline: `${asked(500)} | answer | refund-500 ran | Noted. | completed`,
  },
  "a refused call": {
    play: decides("refund 500", false),
    outline: `${asked(500)} | answer | refund-500 failed | Noted. | completed`,
  },
  "an approved call and then a stop": {
    async play(shop) {
      await decides("refund 999", true)(shop);
      await shop.duringTool(() => shop.chat.sendCommand("stop", {}));
    },
    outline: `${asked(999)} | answer | refund-999 ran | stopped`,
  },
  "an approved call and then a replacing message": {
    async play(shop) {
      await decides("refund 999", true)(shop);
      await shop.duringTool(() =>
        shop.chat.sendCommand("send", { text: "Hi", whileBusy: "replace" }),
      );
    },
    outline: `${asked(999)} | answer | > Hi | refund-999 ran | replaced | Hello. | completed`,
  },
  "an approval that waits behind a turn, and then a steering message": {
    async play(shop) {
      await shop.chat.ask("refund 500");
      await shop.chat.sendCommand("send", { text: "wait a" });
      await shop.duringTool(async () => {
        await shop.answer(true);
        await shop.chat.sendCommand("send", { text: "Hi", whileBusy: "steer" });
      });
    },
    outline: `${asked(500)} | > wait a | calls wait-a | answer | > Hi | wait-a ran | steer | Hello. | completed | refund-500 ran | Noted. | completed`,
  },
  "a message that waits": {
    play: interjects("Hi", "wait"),
    outline: "> wait a | calls wait-a | > Hi | wait-a ran | Done. | completed | Hello. | completed",
  },
  "a steering message that a check rewrites": {
    options: { checked: true },
    play: interjects("say rude", "steer"),
    outline: "> wait a | calls wait-a | > say rude | wait-a ran | steer | kind | completed",
  },
  "a blocked message": {
    options: { checked: true },
    play: asks("a secret"),
    outline: "> a secret | Blocked. | completed",
  },
  "a message that a check holds back and staff approve": {
    options: { checked: true },
    play: decides("doubtful", true),
    outline: "> doubtful | question | Held. | completed | answer | Hello. | completed",
  },
  "a reply that a check holds back and staff approve": {
    options: { checked: true },
    play: decides("say risky", true),
    outline: "> say risky | question | Held. | completed | answer | risky | completed",
  },
  "a reply that a check holds back and staff refuse": {
    options: { checked: true },
    play: decides("say risky", false),
    outline:
      "> say risky | question | Held. | completed | answer | This was not approved, so it cannot be answered. | completed",
  },
  "a summary": {
    options: { summary: { maxTokens: 200 } },
    play: asks(`One. ${LONG}`, `Two. ${LONG}`, "Hi"),
    outline:
      "> One | Hello. | completed | > Two | Hello. | completed with summary | > Hi | Hello. | completed",
  },
  "a file that the provider refuses": {
    options: { refuses: /"type":"file"/ },
    async play({ chat }) {
      await chat.ask("Look", { attachments: [PICTURE] });
      await chat.ask("Hi");
    },
    outline: "> Look | failed | > Hi | Hello. (no file) | completed",
  },
  "a tool's result that the provider refuses": {
    options: { refuses: /poison is done/ },
    play: asks("lookup poison", "Hi"),
    outline:
      "> lookup poison | calls lookup-poison | lookup-poison ran | Done. (no result) | completed | > Hi | Hello. (no result) | completed",
  },
  "a regenerated answer": {
    async play({ chat }) {
      await chat.ask("lookup a");
      await chat.sendCommand("regenerate", null);
    },
    outline:
      "> lookup a | calls lookup-a | lookup-a ran | Done. | completed | regenerate | Done. | completed",
  },
  "a deletion during a tool": {
    async play(shop) {
      await shop.chat.sendCommand("send", { text: "wait a" });
      await shop.duringTool(() => shop.chat.sendCommand("delete", null));
      await shop.chat.ask("Hi");
    },
    outline: "> wait a | calls wait-a | deleted | > Hi | Hello. | completed",
  },
};
