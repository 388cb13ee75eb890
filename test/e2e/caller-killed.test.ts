import { expect, test } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { startAgent } from "../support/workers.ts";
import { hostWorker } from "./agents/working.ts";

const meshes = useMeshes();

test.each(["hold", "count"])(
  "a caller that is killed has its %s canceled, long before its timeout",
  async (what) => {
    const said: string[] = [];
    const says = (line: string) => expect.poll(() => said, { timeout: 30_000 }).toContain(line);
    await hostWorker(await meshes.join(), (line) => void said.push(line));
    await using caller = startAgent(meshes, "caller", [what]);
    await says(`began ${what}`);
    await caller.kill();
    const killed = performance.now();
    await says(`canceled ${what}`);
    if (what === "count") await says("ended count");
    expect(performance.now() - killed).toBeLessThan(sized(10_000, 5_000));
  },
);
