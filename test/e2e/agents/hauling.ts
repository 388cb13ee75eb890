import { setTimeout as sleep } from "node:timers/promises";
import type { Hosted, Mesh } from "@plexus/mesh";
import { haulier } from "./contracts.ts";

/**
 * Hosts the haulier of that name, which hauls at that cost.
 * @param say hears what it is told
 * @param stuck it never ends a haul
 */
export function hostHaulier(
  mesh: Mesh,
  name: string,
  cost: number,
  say: (line: string) => void,
  stuck = false,
): Promise<Hosted> {
  return mesh.host(haulier(name), {
    bid: () => ({ cost }),
    perform: async ({ parcel, ms }, { signal }) => {
      say(`began ${parcel}`);
      await sleep(stuck ? 3_600_000 : ms, undefined, { signal });
      return process.pid;
    },
    lost: (parcel) => {
      say(`lost ${parcel}`);
      return null;
    },
  });
}
