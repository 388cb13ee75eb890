// Switches the stand-in's outage on or off, for all processes.
import { connect } from "plexus";
import { Outage } from "./stand-in.ts";

const position = process.argv[2];
if (position !== "on" && position !== "off") {
  console.error("Usage: node outage.ts on|off");
  process.exit(2);
}

const mesh = await connect({ name: "outage" });
await mesh.state(Outage).set("on", position === "on");
console.log(`The stand-in's outage is ${position}.`);
await mesh.close();
