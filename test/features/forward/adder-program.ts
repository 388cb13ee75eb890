// The program that `plexus replay` tries.
import { forward } from "@plexus/gateway";
import { connect } from "@plexus/mesh";
import { Adder, Sums } from "./dying-host.ts";

const mesh = await connect();
await mesh.host(Adder, { add: forward(process.env.SERVICE!, { states: [Sums] }) });
