// Reads the ledger until SIGTERM, and waits so many ms in each handler.
import { connect, shutdownSignal } from "@plexus/mesh";
import { readLedger } from "./reading.ts";

const ended = shutdownSignal();
await using mesh = await connect({ name: "reader", http: false });
await readLedger(mesh, Number(process.argv[2]));
console.log("ready");
await ended;
await mesh.close();
console.log("ended");
