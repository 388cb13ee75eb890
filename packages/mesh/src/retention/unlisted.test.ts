import { expect, test } from "vitest";
import { unlisted } from "./unlisted.ts";

const store = { stream: (name: string) => `shop-evt-${name}` };
const STREAMS = ["shop-evt-scans", "shop-evt-orders", "shop-evt-mails", "shop-results"];

test.each([
  ["1d", ["shop-evt-orders", "shop-evt-mails"]],
  [{ orders: "1d" }, ["shop-evt-orders"]],
  [{ "*": "1d", orders: "forever" }, ["shop-evt-mails"]],
  [{ scans: "1d" }, []],
  [undefined, []],
] as const)("the ages %j miss the streams %j", (ages, missed) => {
  expect(unlisted(STREAMS, store, ["scans"], ages)).toEqual(missed);
});
