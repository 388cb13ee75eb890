// Uses a mesh in every way. Arguments: its name, and how many commands and runs. Prints what it has seen.
import { connect } from "@plexus/mesh";
import { useEverything } from "./uses.ts";

const [me, moves, threads] = process.argv.slice(2);
await using mesh = await connect({ name: me! });
console.log("ready");
const seen = await useEverything(mesh, me!, { moves: Number(moves), threads: Number(threads) });
console.log(`seen ${JSON.stringify(seen)}`);
