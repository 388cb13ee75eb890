import { pausedLoops, type Mesh } from "@plexus/mesh";
import { shellWord } from "../terminal/output.ts";
import { notChecked, type Check } from "./check.ts";

const check = "loops";

/** Names the loops that wait for an operator. */
export async function loopChecks(mesh: Mesh): Promise<Check[]> {
  try {
    return (await pausedLoops(mesh)).map(({ id, way, returns }) => ({
      check,
      status: "warn",
      detail: `${id} is paused, because its work has come back ${returns} times: ${way}`,
      remedy: `plexus task continue ${shellWord(id)} or plexus task cancel --cascade ${shellWord(id)}`,
    }));
  } catch (error) {
    return [notChecked(check, error)];
  }
}
