import { Histogram, Registry } from "prom-client";
import { expect, test } from "vitest";
import { ScrapedHistogram } from "./histogram.ts";

const [name, help, labelNames, buckets] = ["wait_seconds", "Waits", ["queue"], [0.5, 1, 30]];

const linesOf = async (registry: Registry): Promise<string> =>
  (await registry.metrics()).replaceAll(/zone="b",|,zone="b"/g, ""); // the order of labels is free

test("a histogram of cells is scraped as prom-client's own, also from a merged registry", async () => {
  const [ours, theirs] = [new Registry(), new Registry()];
  const { family } = new ScrapedHistogram(ours, name, help, labelNames, buckets);
  const reference = new Histogram({ name, help, labelNames, buckets, registers: [theirs] });
  for (const queue of ["mail", 'a "quoted"\\one']) {
    for (const seconds of [0, 0.5, 0.75, 30, 31, 4_000]) {
      family.with({ queue }).observe(seconds);
      reference.observe({ queue }, seconds);
    }
  }
  for (const registry of [ours, theirs]) registry.setDefaultLabels({ zone: "b" });
  expect(await linesOf(ours)).toBe(await linesOf(theirs));
  expect(await ours.metrics()).toContain('zone="b"');
  expect(await Registry.merge([ours]).metrics()).toBe(await Registry.merge([theirs]).metrics());
});

test.each([
  ["a b", []],
  ["fine", ["le"]],
  ["fine", ["a-b"]],
])("the name %j with the labels %j is refused", (wrong, labels) => {
  expect(() => new ScrapedHistogram(new Registry(), wrong, help, labels, buckets)).toThrow(
    /Invalid|reserved/,
  );
});
