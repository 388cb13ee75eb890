import { randomUUID } from "node:crypto";
import { defineMesh } from "plexus/cli";
import * as roles from "./roles.ts";

export { monitor, operator } from "./roles.ts";

const { SERVICE_PORT = "8000", SERVICE_SECRET = randomUUID() } = process.env;

// `plexus dev` runs the host of the agent, and the Python service to which it forwards.
export default defineMesh({
  agents: {
    desk: {
      module: "./agents/desk.ts",
      command: ["sh", "service/python.sh", "service/desk.py"],
      env: { SERVICE_PORT, SERVICE_SECRET },
      role: roles.desk,
    },
  },
  // How long the mesh keeps what has ended. `plexus dev` applies it; in production, run `plexus prune --yes --every 1h`.
  retention: {
    threads: "30d",
    conversations: "90d",
    budgets: "90d",
    contents: "30d",
    audit: "400d",
  },
});
