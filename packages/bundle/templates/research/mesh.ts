import { defineMesh } from "plexus/cli";
import * as roles from "./roles.ts";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    researcher: { module: "./agents/researcher.ts", role: roles.researcher, replicas: 2 },
    editor: { module: "./agents/editor.ts", role: roles.editor },
  },
});
