/* What a user writes. Texts, since they are compiled against the installed package, and one must not compile. */

const BODY = `
const Adder = agent("adder", {
  capabilities: { add: { input: z.array(z.number()), output: z.object({ total: z.number() }) } },
});
const graph = new StateGraph({ n: z.number() })
  .addNode("double", ({ n }) => ({ n: 2 * n }))
  .addEdge(START, "double")
  .addEdge("double", END)
  .compile();

void startBroker().then(async (broker) => {
  const mesh = await connect({ servers: broker.url });
  await mesh.host(Adder, { add: (all) => ({ total: all.reduce((a, b) => a + b) }) });
  const { total } = await mesh.get(Adder).add([20, 1]);
  const { url } = await startGateway(mesh, { port: 0 });
  if (!(await fetch(url + "/openapi.json")).ok) throw new Error("The gateway does not answer.");
  const server = await startModelServer();
  for (const provider of PROVIDERS) {
    const deployments = [{ provider, model: "stub", apiKey: "none", baseUrl: server.url }];
    const llm = await openModels({ fleet: mesh, groups: { default: { deployments } } });
    await llm.generate("clerk", "Hello");
  }
  const chat = await testChat(assistant("clerk"), { script: ["Hello"], mesh });
  if ((await chat.send("Hi")).text !== "Hello") throw new Error("The assistant does not answer.");
  console.log((await graph.invoke({ n: total })).output.n);
  process.exit();
});
`;

const IMPORTS = Object.entries({
  plexus: "agent, connect",
  "plexus/workflow": "END, START, StateGraph",
  "plexus/workflow/langgraph": "",
  "plexus/assistant": "assistant",
  "plexus/llm": "openModels",
  "plexus/gateway": "startGateway",
  "plexus/testing": "startBroker, startModelServer, testChat",
  "plexus/cli": "defineMesh",
  "plexus/ops": "Authority, startAutoscaler",
  "plexus/replication": "replicate",
  zod: "z",
});
const PROVIDERS = '\nconst PROVIDERS = ["openai", "anthropic", "google"]';
const imports = IMPORTS.map(([from, names]) => `import { ${names} } from "${from}";`).join("\n");
const requires = IMPORTS.map(([from, names]) => `const { ${names} } = require("${from}");`).join(
  "\n",
);
const typed = `${imports}${PROVIDERS} as const;${BODY}`;

/** Each prints 42. */
export const PROGRAMS = {
  "program.mts": typed,
  "program.mjs": `${imports}${PROVIDERS};${BODY}`,
  "program.cjs": `${requires}${PROVIDERS};${BODY}`,
};

/** Its handler misspells a property. */
export const WRONG = typed.replace("({ total: all", "({ totl: all");

/** Opens a model at Bedrock, and one at Vertex that is only a fallback, and calls neither. With keys, no library looks for credentials. */
export const CLOUDS = `
import { openModels } from "plexus/llm";

Object.assign(process.env, { AWS_REGION: "us-east-1", AWS_BEARER_TOKEN_BEDROCK: "none", GOOGLE_VERTEX_API_KEY: "none" });
const fallingBack = { deployments: ["ollama/qwen3"], fallback: ["vertex/gemini-2.5-pro"] };
for (const group of ["bedrock/amazon.nova-lite-v1:0", fallingBack]) {
  try {
    await using llm = await openModels({ groups: { default: group } });
    console.log("opened");
  } catch (error) {
    console.log(error.code, error.message);
  }
}
`;
