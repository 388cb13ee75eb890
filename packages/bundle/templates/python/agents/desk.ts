import { connect, shutdownSignal } from "plexus";
import { forward } from "plexus/gateway";
import { openModels } from "plexus/llm";
import { Desk, Replies } from "../contracts.ts";
import { standIn } from "../stand-in.ts";

const { SERVICE_PORT = "8000", SERVICE_SECRET: secret } = process.env;

const mesh = await connect({ name: "desk" });
// With `fleet`, all processes share one circuit breaker. While it is open, tickets wait at the broker.
const models = await openModels({ fleet: mesh, model: standIn() });

// This process keeps the order, the records and the model's key. service/desk.py is the handler.
const url = `http://127.0.0.1:${SERVICE_PORT}/answer`;
const hosted = await mesh.host(Desk, {
  answer: forward(url, { models, emits: [Replies], secret }),
});

await shutdownSignal();
await hosted.drain(); // finishes the tickets that it has begun
await models[Symbol.asyncDispose]();
await mesh.close();
