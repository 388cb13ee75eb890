import { setTimeout as sleep } from "node:timers/promises";
import { conversation } from "@plexus/assistant";
import { connect, type Mesh } from "@plexus/mesh";
import { remoteGraph } from "@plexus/workflow";
import { Tickets, report, support } from "./heap/contracts.ts";
import { Remote } from "./remote.ts";
import type { MixedHost } from "./roles/mixed-host.ts";
import type { Bench } from "./rounds.ts";

/** The full count is that of two hours at 2.5 tickets a second. */
const TICKETS = { full: 18_000, quick: 1_800 };
/** Tickets a second. */
const RATE = 10;
const LOOKS = 20;
const CUSTOMERS = 200;
/** Of every twenty tickets, one is of each special kind, and one each has a run or a turn. */
const CYCLE = 20;
const KINDS = ["approved", "retried", "dead"] as const;

/** Whether the heap of one host levels off under every kind of work, with ever new ids. */
export const heap: Bench<"plexus"> = {
  contenders: ["plexus"],
  rounds: { full: 1, quick: 1 },
  bars: [
    {
      name: "growth in the second half, in MB",
      is: "at most",
      bar: 1,
      of: (value) => value("plexus", "heap, end") - value("plexus", "heap, middle"),
    },
  ],
  async sample(_, { servers, quick }) {
    const env = { NODE_OPTIONS: "--expose-gc --max-semi-space-size=16", PLEXUS_LOG_LEVEL: "error" };
    await using host = Remote.start<MixedHost>("mixed-host", { env });
    await host.ask("host", servers);
    await using mesh = await connect({ servers, http: false });
    const perLook = TICKETS[quick ? "quick" : "full"] / LOOKS;
    const seen: number[] = [];
    for (let look = 0; look < LOOKS; look++) {
      for (let n = look * perLook; n < (look + 1) * perLook; n++)
        await Promise.all([work(mesh, n), sleep(1_000 / RATE)]);
      await settle(mesh);
      const folder = process.env["PLEXUS_HEAP_SNAPSHOTS"];
      const isKept = folder !== undefined && (look + 1) % 5 === 0;
      const bytes = await host.ask("heap", isKept ? `${folder}/${look + 1}.heapsnapshot` : "");
      seen.push(bytes.heap / 1e6);
      console.error(`heap ${seen.at(-1)!.toFixed(2)} MB, code ${(bytes.code / 1e6).toFixed(2)} MB`);
    }
    const looks = { start: 0, middle: LOOKS / 2 - 1, end: LOOKS - 1 };
    return Object.entries(looks).map(([when, at]) => ({
      name: `heap, ${when}`,
      unit: "MB",
      value: seen[at]!,
    }));
  },
};

async function work(mesh: Mesh, n: number): Promise<void> {
  const [id, customer, place] = [`t${n}`, `c${n % CUSTOMERS}`, n % CYCLE];
  const [text, kind] = [`Where is order ${n}?`, KINDS[place] ?? "plain"] as const;
  await mesh.publish(Tickets, { id, customer, text, kind }, { tenant: `tenant-${n % 7}` });
  if (place === 5) await remoteGraph(mesh, report).invoke({ text: id }, { thread: id });
  if (place === 10) await Array.fromAsync(conversation(mesh, support, id).send(text));
  if (place === 15) await approveAll(mesh);
}

async function approveAll(mesh: Mesh): Promise<void> {
  const { questions } = await mesh.questions.list();
  for (const { id } of questions) await mesh.questions.answer(id, true);
}

/** Lets the retries and approvals of the last tickets end. */
async function settle(mesh: Mesh): Promise<void> {
  for (let second = 0; second < 3; second++) {
    await sleep(1_000);
    await approveAll(mesh);
  }
}
