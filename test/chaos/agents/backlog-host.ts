// Listens to the tickets until it is killed. A customer's name says how long its tickets take. Writes `ready`, and `handled <ticket>`.
// After the nth SIGUSR2 it collects the garbage, and writes `memory <n> <bytes>`.
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { SLOTS, Triage, nameOf } from "../events/contracts.ts";

let readings = 0;
process.on("SIGUSR2", () => {
  gc!();
  gc!(); // the first collection only schedules the release of buffers
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  console.log(`memory ${++readings} ${heapUsed + arrayBuffers}`);
});

const mesh = await connect({ name: "backlog-host", http: false });
await mesh.host(
  Triage,
  {
    async sort(ticket, { id }) {
      if (nameOf(ticket) === "asking/0") await mesh.questions.ask("Refund?", { key: id });
      if (ticket.customer === "busy") await sleep(1_000);
      if (ticket.customer.startsWith("endless")) await sleep(3_600_000);
      console.log(`handled ${nameOf(ticket)}`);
    },
  },
  { taskConcurrency: SLOTS },
);
console.log("ready");
