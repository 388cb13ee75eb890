// An MCP server of 2025 without an SDK, which does what servers should not. Arguments: "strict" ends at a request before
// `initialize`; "stubborn" starts a helper, and neither of them ends with its input or at SIGTERM.
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

const [mood] = process.argv.slice(2);
const names = ["pids", "hang", "die", "refuse", "grow", "files.read/all", "canceled"];
const pids = [process.pid];
let canceled = 0;
if (mood === "stubborn") {
  process.on("SIGTERM", () => undefined);
  pids.push(spawn("sh", ["-c", "trap '' TERM; exec sleep 100"], { stdio: "ignore" }).pid!);
}

const send = (message: object) => console.log(JSON.stringify({ jsonrpc: "2.0", ...message }));

function call(name: string): object {
  if (name === "die") process.exit(1);
  if (name === "grow") {
    names.push("grown");
    send({ method: "notifications/tools/list_changed" });
  }
  const content = [{ type: "text", text: `${name}\u001B[2J` }];
  return { content, structuredContent: { pids, canceled }, isError: name === "refuse" };
}

console.log("A banner that is no JSON");
for await (const line of createInterface(process.stdin)) {
  const { id, method, params } = JSON.parse(line);
  if (method === "notifications/cancelled") canceled++;
  if (id === undefined || params?.name === "hang") continue;
  if (method === "initialize") {
    const capabilities = { tools: { listChanged: true } };
    const serverInfo = { name: "unruly", version: "one" };
    send({ id, result: { protocolVersion: "2025-06-18", capabilities, serverInfo } });
  } else if (method === "tools/list") {
    send({
      id,
      result: { tools: names.map((name) => ({ name, inputSchema: { type: "object" } })) },
    });
  } else if (method === "tools/call") send({ id, result: call(params.name) });
  else if (mood === "strict") process.exit(1);
  else send({ id, error: { code: -32_601, message: "Method not found" } });
}
