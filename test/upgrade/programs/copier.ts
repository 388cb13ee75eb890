import { Socket } from "node:net";
import { agent, topic } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

/*
 * With "dies", a listener that passes its event on, and dies between packing its outbox and storing
 * its result. Otherwise its successor, whose handler must not run.
 */

const dies = process.argv[2] === "dies";
const Letters = topic("letters", { schema: z.string(), durable: true });
const Copies = topic("copies", { schema: z.string(), durable: true });
const Copier = agent("copier", {
  capabilities: { copy: { on: Letters, durable: { ackWait: "1s" } } },
});
const mesh = await connect({ http: false });

if (dies) {
  const write = Reflect.get(Socket.prototype, "write") as (...args: unknown[]) => boolean;
  Socket.prototype.write = function (...args: unknown[]) {
    const bytes = Buffer.from(args[0] as Uint8Array);
    if (!bytes.includes("packed")) return write.apply(this, args);
    const result = bytes.indexOf(`HPUB ${mesh.mesh}.done.`);
    write.call(this, result < 0 ? bytes : bytes.subarray(0, result));
    return process.kill(process.pid, "SIGKILL");
  };
}

await mesh.host(Copier, {
  copy(letter, context) {
    if (!dies) throw new Error("The handler has run again.");
    context.emit(Copies, letter);
  },
});
console.log("ready");
await shutdownSignal();
await mesh.close();
