// A container imports this before the agent, so that each host has a Python service of its own on
// loopback. The service ends after the host has drained, and the container ends if either dies.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

const port = (process.env["SERVICE_PORT"] ??= "8000");
process.env["SERVICE_SECRET"] = randomUUID();

const service = spawn("python3", ["-B", "-u", "service/desk.py"], { stdio: "inherit" });
service.on("exit", (code, signal) => {
  console.error(`The Python service has ended with ${signal ?? code}.`);
  process.exitCode = 1;
  process.kill(process.pid, "SIGTERM"); // the host drains, and so records its model calls
});
process.on("exit", () => service.kill());

// The host takes work, and counts as ready, only once the service answers.
while (!(await fetch(`http://127.0.0.1:${port}`, { method: "HEAD" }).catch(() => false)))
  await sleep(100);
console.log(`the Python service runs as process ${service.pid}`);
service.unref();
