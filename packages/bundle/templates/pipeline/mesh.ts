import { defineMesh } from "plexus/cli";
import * as roles from "./roles.ts";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    feed: { module: "./agents/feed.ts", role: roles.feed },
    strategy: { module: "./agents/strategy.ts", role: roles.strategy, replicas: 2 },
    book: { module: "./agents/book.ts", role: roles.book, replicas: 2 },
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
