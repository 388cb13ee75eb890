// Listens to the tickets. Writes `ready`, and then a `Sign` at the start and the end of each handler.
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { Clerk, SLOTS, type Sign } from "../events/contracts.ts";

/** Most handlers are quick, and some outlast a freeze of the broker. */
const workMs = () => 6_000 * Math.random() ** 4;
const mesh = await connect({ name: "clerk-host", http: false });
let runs = 0;
await mesh.host(
  Clerk,
  {
    async file(ticket, context) {
      const run = ++runs;
      const write = (is: Sign["is"]) =>
        console.log(JSON.stringify({ ...ticket, run, is, at: Date.now() } satisfies Sign));
      const work = () => sleep(workMs(), undefined, { signal: context.signal });
      write("begun");
      try {
        await work();
        // Only an effect makes a handler ask whether it still has its event, so half have none.
        if (ticket.n % 2 === 0) await context.effect(["file"], () => ticket.n);
      } finally {
        write(context.signal.aborted ? "aborted" : "returned");
      }
    },
  },
  { taskConcurrency: SLOTS },
);
console.log("ready");
