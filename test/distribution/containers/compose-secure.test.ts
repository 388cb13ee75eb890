import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect } from "@plexus/mesh";
import { describe, expect, inject, test } from "vitest";
import { Analyst } from "../../../deploy/agents/contract.ts";
import { startLoad } from "../../support/load.ts";
import { silent } from "../../support/mesh.ts";
import { freePort } from "../../support/free-port.ts";
import { tool } from "./compose-tool.ts";
import { OWN } from "./leftovers.ts";

const images = inject("images");
const exec = promisify(execFile);
const REFUSED = { code: "UNAUTHORIZED" };

describe.skipIf(!images || !tool)("deploy/compose.secure.yaml", () => {
  test("gives each service its own role, and renews credentials without a failed call", async () => {
    const port = await freePort();
    const env = {
      ...process.env,
      COMPOSE_FILE: "deploy/compose.yaml:deploy/compose.secure.yaml",
      COMPOSE_PROJECT_NAME: `${OWN}-secure`,
      PLEXUS_IMAGE: images!.plexus,
      NATS_IMAGE: images!.nats,
      NATS_PORT: String(port),
    };
    const cwd = join(import.meta.dirname, "..", "..", "..");
    const [program, ...args] = tool!;
    const compose = async (line: string, ...more: string[]) =>
      (await exec(program, [...args, ...line.split(" "), ...more], { env, cwd })).stdout;
    await using stack = new AsyncDisposableStack();
    stack.defer(async () => void (await compose("down --volumes --timeout 0")));
    await compose("up --detach --no-build").catch(async (cause: unknown) => {
      throw new Error(await compose("logs --tail 20"), { cause });
    });

    const options = { servers: `nats://127.0.0.1:${port}`, http: false, log: silent } as const;
    await expect(connect(options)).rejects.toMatchObject(REFUSED);
    const creds = await compose(
      "run --rm -T --entrypoint node desk -p",
      "fs.readFileSync(process.env.PLEXUS_CREDS, 'utf8')",
    );
    await using desk = await connect({ ...options, creds });
    await desk.agents.waitFor(Analyst, { timeout: "60s" });
    const window = { symbol: "SPX", closes: [100, 104] };
    const score = { symbol: "SPX", change: expect.closeTo(0.04) };
    expect(await (await desk.submit(Analyst, "study", window)).result()).toEqual(score);
    await expect(desk.agents.drain(desk.agents(Analyst)[0]!.instance)).rejects.toMatchObject(
      REFUSED,
    );

    const agent = (await compose("ps -q agent")).trim();
    const { stdout: volumes } = await exec("docker", [
      "inspect",
      "-f",
      "{{range .Mounts}}{{.Name}}{{end}}",
      agent,
    ]);
    expect(volumes.trim()).toBe(`${OWN}-secure_analyst-creds`);
    const settings = await compose("exec -T nats-1 wget -qO- http://127.0.0.1:8222/varz");
    expect(JSON.parse(settings)).toMatchObject({ http_host: "127.0.0.1" });

    await using load = startLoad([() => desk.get(Analyst).score(window, { timeout: "20s" })]);
    await compose("exec -T authority node plexus auth issue analyst --role analyst");
    await expect
      .poll(
        () =>
          compose(
            "exec -T agent node -e",
            "fetch('http://127.0.0.1:8080/metrics').then((r) => r.text()).then(console.log)",
          ),
        { timeout: 60_000, interval: 500 },
      )
      .toContain("plexus_credentials_renewals_total 1");
    await load.stop();
    expect(load.failures).toEqual([]);

    // A restore brings the authority back without the roles' files.
    await compose("exec -T authority node plexus auth revoke analyst");
    await compose("exec -T authority node -e", "fs.rmSync('/secrets/analyst/plexus.creds')");
    expect(await compose("run --rm -T --no-deps setup")).toContain("analyst stays revoked.");
  }, 420_000);
});
