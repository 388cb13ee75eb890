import { startModelServer } from "@plexus/testing";
import { expect, it } from "vitest";
import { noBrowser } from "../console/support.ts";
import { refundInBrowser } from "./browser/flow.ts";

it.skipIf(noBrowser)(
  "the guide's page shows a refund over a reload, a killed gateway, a killed host and an approval in the console",
  { timeout: 300_000 },
  async () => {
    await using provider = await startModelServer();
    const texts = [
      "I have asked our staff to approve your refund.",
      "You are welcome, and I will tell you the outcome.",
      "Good news: order A7 is refunded to your card.",
    ];
    provider.next(
      { kind: "reply", text: "", toolCalls: [{ name: "refund", input: { order: "A7" } }] },
      { kind: "reply", text: "These words die with the host that reads them." },
      ...texts.map((text) => ({ kind: "reply", text }) as const),
    );
    expect(await refundInBrowser(provider.url)).toEqual(texts);
  },
);
