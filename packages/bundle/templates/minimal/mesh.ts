import { defineMesh } from "plexus/cli";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    greeter: { module: "./agents/greeter.ts" },
  },
});
