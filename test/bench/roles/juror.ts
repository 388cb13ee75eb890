import { agent } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";
import { now } from "../clock.ts";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";
import { spread } from "../stats.ts";

const IN_FLIGHT = 64;
const capabilities = { vote: { input: z.number(), output: z.boolean() } };
const jury = [0, 1, 2, 3, 4].map((n) => agent(`juror-${n}`, { capabilities }));
const voters = Object.fromEntries(
  jury.map((one) => [one.name, { agent: one, capability: "vote" }]),
);

const juror = {
  async host({ servers, namespace }: Place) {
    const mesh = await connect({ servers, mesh: namespace });
    for (const [n, one] of jury.entries()) await mesh.host(one, { vote: () => n % 2 === 0 }); // 3 to 2
  },

  async ask({ servers, namespace }: Place, seconds: number) {
    await using mesh = await connect({ servers, mesh: namespace });
    const decide = async (): Promise<void> => {
      const { value, votes } = await mesh.decide(1, { voters, choices: [true, false] });
      if (value !== true) throw new Error(`A wrong decision: ${JSON.stringify(votes)}`);
    };
    const flood = async (ms: number): Promise<number> =>
      (await Promise.all(Array.from({ length: IN_FLIGHT }, () => timesOf(decide, ms)))).flat()
        .length;
    await flood(1_500);
    const calls = () => Promise.all(jury.map((one) => mesh.get(one).vote(1)));
    const answersMs = spread(await timesOf(calls, 500)).median;
    const decisionMs = spread(await timesOf(decide, 1_500)).median;
    const [begin, before] = [now(), process.cpuUsage()];
    const count = await flood(seconds * 1_000);
    const { user, system } = process.cpuUsage(before);
    return {
      answersMs,
      decisionMs,
      rate: (count * 1_000) / (now() - begin),
      cpuUs: (user + system) / count,
    };
  },
};

async function timesOf(work: () => Promise<unknown>, ms: number): Promise<number[]> {
  const times: number[] = [];
  for (const end = now() + ms; now() < end;) {
    const begin = now();
    await work();
    times.push(now() - begin);
  }
  return times;
}

export type Juror = typeof juror;
serve(juror);
