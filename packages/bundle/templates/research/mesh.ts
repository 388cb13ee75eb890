import { defineMesh } from "plexus/cli";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    researcher: { module: "./agents/researcher.ts", replicas: 2 },
    editor: { module: "./agents/editor.ts" },
  },
});
