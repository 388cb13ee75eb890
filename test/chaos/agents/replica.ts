// A replica that reports where it stands. SIGUSR2 makes it begin or stop lying.
import { flushCompileCache } from "node:module";
import { replicate, type MachineReplicaOptions, type ReplicateOptions } from "@plexus/mesh";
import { seededRandom } from "@plexus/testing";
import { ALL, Transport } from "../../../packages/mesh/src/replication/transport.ts";
import { Lies } from "../../sim/pbft/lies.ts";
import { Chain } from "../chain.ts";

const { replicas, seed, ...own } = JSON.parse(process.env["REPLICA"]!) as ReplicateOptions &
  MachineReplicaOptions & { seed: number };
const random = seededRandom(seed);
const lies = new Lies(random);
const send = Reflect.get(Transport.prototype, "send");

/** Tells each receiver something else, under its true signature. */
const lie: typeof send = function (this: Transport, message, to) {
  for (const one of to === ALL
    ? Object.keys(replicas).filter((name) => name !== this.notary.name)
    : [to]) {
    const told = random() < 0.5 ? message : lies.about(message, this.notary);
    send.call(this, told, one);
  }
};
process.on("SIGUSR2", () => {
  Transport.prototype.send = Transport.prototype.send === send ? lie : send;
});

const replica = await replicate(Chain, { replicas }).host(own);
flushCompileCache(); // it will be killed, and should be back soon
setInterval(() => console.log(JSON.stringify({ ...replica.status(), ...replica.state })), 100);
