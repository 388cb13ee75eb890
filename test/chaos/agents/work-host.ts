// Hosts kinds of ../../conformance with default options. Its arguments are its name, and `<kind>=<provider's URL>` for each kind.
// Writes `ready`, and then its CPU time in ms every second.
import { connect } from "@plexus/mesh";
import { Host } from "../../conformance/host.ts";
import { KINDS } from "../../conformance/kinds.ts";

const [name = "", ...pairs] = process.argv.slice(2);
const mesh = await connect({ name, http: false });
const byUrl = Map.groupBy(pairs, (pair) => pair.split("=")[1]!);
await Promise.all(
  [...byUrl].map(async ([url, some]) => {
    const host = await Host.open(name, mesh, url, {});
    await Promise.all(some.map((pair) => KINDS[pair.split("=")[0]!]!.host(host)));
  }),
);
console.log("ready");
setInterval(() => {
  const { user, system } = process.cpuUsage();
  console.log(`cpu ${Date.now()} ${(user + system) / 1_000}`);
}, 1_000);
