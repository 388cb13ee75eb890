import { defineMesh } from "plexus/cli";
import * as roles from "./roles.ts";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    library: { module: "./agents/library.ts", role: roles.library },
    team: { module: "./agents/team.ts", role: roles.team, replicas: 3 },
    chat: { module: "./agents/chat.ts", role: roles.chat },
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
