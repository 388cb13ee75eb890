import { forward } from "@plexus/gateway";
import { openModels } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { Desk, PRICE, Replies } from "./contracts.ts";

const { SERVICE_PORT, SERVICE_SECRET: secret, OUTSIDE, HOST_LIFE: apiKey = "" } = process.env;
const mesh = await connect({ name: "desk", http: false });
const model = { model: "tiny", baseUrl: `${OUTSIDE}/v1`, apiKey, price: PRICE };
const groups = { default: { deployments: [model] } };
const models = await openModels({ fleet: mesh, groups, maxTokens: 200 });
const answer = forward(`http://127.0.0.1:${SERVICE_PORT}/answer`, {
  models,
  emits: [Replies],
  secret,
});
await mesh.host(Desk, { answer });
console.log("ready");
