import { role } from "plexus";
import { defineMesh } from "plexus/cli";
import { consoleRole, gatewayRole } from "plexus/gateway";
import { Clerk, Echo, Ticks } from "./contracts.ts";

const echo = role("echo", { hosts: [Echo] });
const clerk = role("clerk", { hosts: [Clerk] });
const feed = role("feed", { publishes: [Ticks] });
const graphs = role("graphs", { hosts: [{ graph: "order" }] });

export const monitor = role("monitor", { operates: ["inspect", "observe"], reads: [Clerk] });
export const viewer = consoleRole("console", [echo, clerk], {
  write: true,
  gateway: gatewayRole("console", { operates: ["verify-tokens"] }),
});
export const autoscaler = role("autoscaler", {
  operates: ["inspect", "observe"],
  reads: [Clerk],
  leases: ["autoscaler"],
  writes: [{ bucket: "autoscaler" }],
});

const gateway = { callers: { tokens: { agents: ["echo"] } } };

export default defineMesh({
  mesh: "shop",
  retention: { results: "3d" },
  agents: {
    echo: {
      module: "./echo.ts",
      role: echo,
      replicas: 2,
      env: { GREETING: "$(PLEXUS_MESH) {{ .Release.Name }}" },
      args: ["no", "a: b"],
    },
    Night_Clerk: {
      module: "./clerk.ts",
      role: clerk,
      scale: { min: 2, max: 8, agents: ["clerk"], target: { backlog: 20 } },
    },
    feed: { module: "./feed.ts", role: feed },
    graphs: { module: "./graphs.ts", role: graphs, graphs: true },
  },
  gateway: { ...gateway, role: gatewayRole("gateway", { calls: [Echo] }, gateway) },
});
