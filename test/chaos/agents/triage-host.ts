// Listens to the tickets until SIGTERM. Its argument is its address at the provider. Writes `ready`.
import { setTimeout as sleep } from "node:timers/promises";
import { openModels } from "@plexus/llm";
import { connect, shutdownSignal } from "@plexus/mesh";
import {
  Customer,
  Mailer,
  SLOTS,
  Sorted,
  Triage,
  nameOf,
  secondStep,
} from "../events/contracts.ts";

const ended = shutdownSignal();
await using mesh = await connect({ name: "triage-host" });
const model = { model: "m", baseUrl: process.argv[2]!, price: { input: 1, output: 1 } };
await using llm = await openModels({ fleet: mesh, model: { ...model, breaker: { reset: "2s" } } });
const hosted = await mesh.host(
  Triage,
  {
    async sort(ticket, context) {
      const ask = async () => (await llm.generate("triage", nameOf(ticket))).text;
      const labeled = { ...ticket, label: await context.effect("label", ask) };
      await mesh.publish(Sorted, labeled);
      const [step, { note }] = [secondStep(ticket), mesh.get(Customer, ticket.customer)];
      if (step === "submit") await mesh.submit(Mailer, "reply", labeled);
      if (step === "command") await note(labeled);
      if (step === "send") await note.send(labeled);
      await sleep(50); // so that kills also hit handlers that have sent everything
    },
  },
  { taskConcurrency: SLOTS },
);
console.log("ready");
await ended;
await hosted.drain(); // while the models are still open
