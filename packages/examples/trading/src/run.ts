// One process of the trading application: node run.js <role> [--index i --of n]
// The desk of compose.yaml: node run.js desk --rate <signals a second> --seconds <n>
// The broker and the mesh come from PLEXUS_SERVERS and PLEXUS_MESH.
import { enableCompileCache } from "node:module";
import { parseArgs } from "node:util";
import { setFlagsFromString } from "node:v8";

enableCompileCache();
const { connect } = await import("@plexus/mesh");
const { takeSeat } = await import("./agents/seat.ts");
const { Role } = await import("./contracts/run-plan.ts");

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    index: { type: "string", default: "0" },
    of: { type: "string", default: "1" },
    rate: { type: "string" },
    seconds: { type: "string" },
  },
});
if (positionals[0] === "adviser") {
  const { hostAdviser } = await import("./agents/adviser.ts");
  const mesh = await connect({ name: "adviser" });
  await hostAdviser(mesh);
  await new Promise((resolve) => process.once("SIGTERM", resolve));
  await mesh.close();
  process.exit();
}
if (positionals[0] === "desk") {
  const { runSession, Session } = await import("./desk/session.ts");
  const session = Session.safeParse(values);
  if (!session.success) {
    process.stderr.write("Usage: run.js desk --rate <1 to 100000> --seconds <1 to 3300>\n");
    process.exit(2);
  }
  const mesh = await connect({ name: "desk" });
  await runSession(mesh, session.data);
  await new Promise((resolve) => process.once("SIGTERM", resolve));
  await mesh.close();
  process.exit();
}
const role = Role.safeParse(positionals[0]);
if (!role.success) {
  process.stderr.write(
    `Usage: run.js <role> [--index i --of n]; roles: ${Role.options.join(", ")}\n`,
  );
  process.exit(2);
}
const seat = { role: role.data, index: Number(values.index), of: Number(values.of) };

// Ctrl-C in the terminal reaches every process. Ignore it here, because the desk decides how the run ends.
process.on("SIGINT", () => undefined);
const ended = new Promise((resolve) => process.once("SIGTERM", resolve));
const mesh = await connect({ name: `${seat.role}-${seat.index}` });
/** Exits on a fatal error. The supervisor starts a new process, which resumes from the stored events. */
const failed = (error: unknown): void => {
  process.stderr.write(`${seat.role}-${seat.index} gives up: ${describe(error)}\n`);
  process.exit(1);
};
const seated = await takeSeat(mesh, seat, failed);
// By default, a dozen processes on a few cores would all run V8's slowest compiler in their first
// seconds. Set this after the imports, because a flag invalidates their compile cache.
setFlagsFromString("--invocation-count-for-turbofan=60000");
await ended;
await seated[Symbol.asyncDispose]();
await mesh.close();

function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return "code" in error ? `${String(error.code)}: ${error.message}` : String(error.stack);
}
