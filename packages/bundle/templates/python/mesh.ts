import { defineMesh } from "plexus/cli";
import * as roles from "./roles.ts";
import { standIn } from "./stand-in.ts";

export { monitor, operator } from "./roles.ts";

// The Python service declares the agent. Plexus starts it, and hosts what it has declared.
export default defineMesh({
  agents: {
    desk: {
      command: ["sh", "service/python.sh", "service/desk.py"],
      host: { models: { model: standIn() } },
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
