import { defineMesh } from "plexus/cli";
import * as roles from "./roles.ts";

export { monitor, operator } from "./roles.ts";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    triage: { module: "./agents/triage.ts", role: roles.triage, replicas: 3 },
    customer: { module: "./agents/customer.ts", role: roles.customer, replicas: 2 },
    replies: { module: "./agents/replies.ts", role: roles.replies },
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
