import { defineMesh } from "plexus/cli";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    feed: { module: "./agents/feed.ts" },
    strategy: { module: "./agents/strategy.ts", replicas: 2 },
    book: { module: "./agents/book.ts", replicas: 2 },
  },
});
