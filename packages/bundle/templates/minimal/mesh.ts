import { defineMesh } from "plexus/cli";
import * as roles from "./roles.ts";

// What `plexus dev` runs: each replica is a process.
export default defineMesh({
  agents: {
    greeter: { module: "./agents/greeter.ts", role: roles.greeter },
  },
});
