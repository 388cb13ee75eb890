import { connect, shutdownSignal } from "plexus";
import { Greeter } from "../contracts.ts";

const mesh = await connect({ name: "greeter" });
await mesh.host(Greeter, { greet: (name) => `Hello, ${name}!` });

await shutdownSignal();
await mesh.close(); // finishes what it has begun
