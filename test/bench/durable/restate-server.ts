import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pickPort } from "@plexus/testing";
import { withFlushDelay } from "../flush-delay.ts";
import { requirePeer } from "../install-peers.ts";
import type { Server } from "./server.ts";

/** Starts one node with the default settings, on loopback and without telemetry. Returns the URL of its ingress. */
export async function startRestate(server: Server, endpoint: string, flushMs = 0): Promise<string> {
  const { platform, arch } = process;
  const binary = requirePeer.resolve(
    `@restatedev/restate-server-${platform}-${arch}/bin/restate-server`,
  );
  const [node, admin, ingress] = [0, 1, 2].map(() => `127.0.0.1:${pickPort()}`);
  const file = join(server.folder, "restate.toml");
  const config = [
    "disable-telemetry = true",
    'listen-mode = "tcp"',
    `bind-address = "${node}"`,
    `advertised-address = "http://${node}/"`,
    'log-filter = "warn"',
    `[admin]\nbind-address = "${admin}"`,
    `[ingress]\nbind-address = "${ingress}"`,
  ];
  writeFileSync(file, config.join("\n"));
  const args = ["--config-file", file];
  const env = { DO_NOT_TRACK: "1" }; // and no RESTATE_ variable of the shell

  const settings = execFileSync(binary, [...args, "--dump-config"], {
    env,
    cwd: server.folder,
    encoding: "utf8",
  });
  if (!/^\[log-server\][^[]*^rocksdb-disable-wal-fsync = false$/m.test(settings)) {
    throw new Error("this version of Restate does not say that it flushes its log");
  }
  server.start([flushMs > 0 ? withFlushDelay(binary, flushMs) : binary, ...args], env, "SIGKILL");

  await server.until("Restate knows the service", async () => {
    const headers = { "content-type": "application/json" };
    const body = JSON.stringify({ uri: endpoint });
    return (await fetch(`http://${admin}/deployments`, { method: "POST", headers, body })).ok;
  });
  await server.until("Restate's ingress offers the service", async () => {
    const health = await fetch(`http://${ingress}/restate/health`);
    return health.ok && (await health.text()).includes("worker");
  });
  return `http://${ingress}`;
}
