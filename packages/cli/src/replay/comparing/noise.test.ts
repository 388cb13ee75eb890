import { expect, it } from "vitest";
import type { Aspect } from "./difference.ts";
import { Noise, type Pair } from "./noise.ts";

const FIELDS = ["a", "b", "c", "d", "e", "f"].map((of): Aspect => ({ kind: "input", of }));

/** Counts the alarms in 100 replays of 40 steps, in which each of six fields slips at this rate on both sides. */
async function alarms(rate: number, changeIn: (step: number) => Aspect[] = () => []) {
  let [state, count] = [12_345, 0];
  const slips = () =>
    FIELDS.filter(() => (state = (state * 48_271) % 0x7fff_ffff) / 0x7fff_ffff < rate);
  const ask = (step: number): Pair => ({
    aspects: [...slips(), ...changeIn(step)],
    baseline: { aspects: slips(), by: "recorded" },
  });
  for (let replay = 0; replay < 100; replay++) {
    const noise = new Noise<number>();
    for (let step = 0; step < 40; step++) noise.add(step, ask(step));
    await noise.confirm(async (step) => ask(step));
    count += Number(noise.summary()!.exceeded);
  }
  return count;
}

const RATES = [0.005, 0.02, 0.1, 0.5, 0.9];

it.each(RATES)("slips at the rate %d raise at most five alarms in 100 replays", async (rate) => {
  expect(await alarms(rate)).toBeLessThanOrEqual(5);
});

it.each(RATES)(
  "slips of fields at the rate %d never hide another tool in a single step",
  async (rate) => {
    expect(await alarms(rate, (step) => (step === 7 ? [{ kind: "tools", of: "pay" }] : []))).toBe(
      100,
    );
  },
);
