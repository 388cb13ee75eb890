import { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { agent, topic } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

/*
 * A listener that emits invoices, or with "sends" one that has follow-ups. "emits <n> <signal>" sends itself the signal when it has
 * written its event number n to the socket, and "emits 0" pauses in its handler.
 */

const [mode, count, signal] = process.argv.slice(2);
const Orders = topic("orders", { schema: z.null(), durable: true });
const Invoices = topic("invoices", { schema: z.string(), durable: { dedupe: "1s" } });
const Mailer = agent("mailer", {
  capabilities: { mail: { input: z.string(), output: z.void(), durable: true } },
});
const durable = { ackWait: "1s", retry: { attempts: 100, first: 100, max: 100 } } as const;
const Biller = agent("biller", { capabilities: { bill: { on: Orders, durable } } });
const mesh = await connect({ http: false });

if (mode === "emits" && signal) {
  const write = Reflect.get(Socket.prototype, "write") as (...args: unknown[]) => boolean;
  let written = 0;
  Socket.prototype.write = function (...args: unknown[]) {
    const isEvent = Buffer.from(args[0] as Uint8Array).includes(`PUB ${mesh.mesh}.evt.invoices`);
    const result = write.apply(this, args);
    if (isEvent && ++written === Number(count)) process.kill(process.pid, signal);
    return result;
  };
}

await mesh.host(Biller, {
  async bill(_, context) {
    console.log("handling");
    if (mode === "emits") {
      if (count === "0") process.kill(process.pid, "SIGSTOP");
      for (const part of "abc") context.emit(Invoices, `${part} ${process.pid}`);
      return;
    }
    await mesh.publish(Invoices, `named ${process.pid}`, { id: "named" });
    await mesh.submit(Mailer, "mail", `keyed ${process.pid}`, { key: "keyed" });
    await mesh.submit(Mailer, "mail", "for a tenant", { tenant: "acme", delay: 1 });
    console.log("sent");
    if (count === "hangs") await sleep(600_000);
  },
});
console.log("ready");
await shutdownSignal();
await mesh.close();
