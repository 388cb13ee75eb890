import { defineMesh } from "plexus/cli";
import * as roles from "./roles.ts";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    feed: { module: "./agents/feed.ts", role: roles.feed },
    strategy: { module: "./agents/strategy.ts", role: roles.strategy, replicas: 2 },
    book: { module: "./agents/book.ts", role: roles.book, replicas: 2 },
  },
});
