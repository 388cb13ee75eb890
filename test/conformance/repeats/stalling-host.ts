// A host whose first execution stops the whole process, until the test lets it go on.
import { once } from "node:events";
import { connect } from "@plexus/mesh";
import { hostShop, type Work } from "./program.ts";

const [servers, name, work, at] = process.argv.slice(2) as [string, string, Work, string];
const say = (_: unknown, text?: string) => console.log(text);
const quiet = () => undefined;
const log = { debug: quiet, info: quiet, warn: say, error: say, child: () => log };
const mesh = await connect({ servers, mesh: name, http: false, log });
let hasStalled = false;
const stallAt = (here: string) => () => {
  if (hasStalled || here !== at) return;
  hasStalled = true;
  console.log("stalls");
  process.kill(process.pid, "SIGSTOP");
};
const done = () => console.log("done");
const host = await hostShop(mesh, work, {
  strike: stallAt("inside"),
  between: stallAt("between"),
  done,
  ended: () => console.log("has sent"),
});
console.log("ready");
await once(process, "SIGTERM");
await host[Symbol.asyncDispose]();
await mesh.close();
