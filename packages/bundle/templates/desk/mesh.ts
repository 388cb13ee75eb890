import { defineMesh } from "plexus/cli";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    triage: { module: "./agents/triage.ts", replicas: 2 },
    desk: { module: "./agents/desk.ts" },
  },
});
