// The check that no error code makes work vanish.
import assert from "node:assert/strict";
import { ERROR_CODES, MeshError, type ErrorCode } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Cell } from "./cell.ts";
import { Thrower } from "./host.ts";

const ALL = Object.keys(ERROR_CODES) as ErrorCode[];
/** The codes of the short form. It gives the other kinds only `CANCELED`. */
const SAMPLES: Partial<Record<string, ErrorCode[]>> = {
  listener: ALL,
  subscription: ["CANCELED", "HALTED"],
  command: ["CANCELED", "INVALID_INPUT", "FORGOTTEN"],
};
/** The errors that a handler creates to end its work on purpose. */
const VERDICTS: Partial<Record<string, ErrorCode[]>> = {
  task: ["CANCELED"],
  listener: ["CANCELED"],
  schedule: ["CANCELED"],
  framework: ["CANCELED"],
  command: ["CANCELED", "INVALID_INPUT", "UNAUTHORIZED", "DUPLICATE", "AGENT_FAILED"],
};

const fail = (code: string) => Promise.reject(new MeshError(code as ErrorCode, "Synthetic."));

/** Each piece meets one error once. It must complete, if need be through its dead letter. */
export async function survivesEveryCode(cell: Cell): Promise<void> {
  const { row, key, provider } = cell;
  await row.together(cell, () => row.site.mesh.host(Thrower, { fail }, { concurrency: 1_000 }));
  const faults = new Map<string, (mesh: Mesh) => Promise<unknown>>();
  async function needs(mesh: Mesh, piece: string): Promise<void> {
    const fault = faults.get(piece);
    faults.delete(piece);
    await fault?.(mesh);
  }
  await cell.host("a", { needs });
  const meet = (label: string, fault: (mesh: Mesh) => Promise<unknown>) => {
    faults.set(cell.piece(label), fault);
    return cell.start(label);
  };
  const pieces: string[] = [];
  const codes: ErrorCode[] = row.full ? ALL : (SAMPLES[key] ?? ["CANCELED"]);
  for (const code of codes) {
    pieces.push(await meet(`passes-${code}`, (mesh) => mesh.get(Thrower).fail(code)));
    if (!VERDICTS[key]?.includes(code)) pieces.push(await meet(`throws-${code}`, () => fail(code)));
  }
  await cell.until("go on after every error", async () => {
    await Promise.allSettled((await cell.letters()).map(({ id }) => cell.retry(id)));
    const open = pieces.filter((piece) => provider.of(piece, "second").length === 0);
    assert(open.length === 0, open.join());
    return true;
  });
  assert.deepEqual([...faults.keys()], [], "some pieces have met no error");
  await cell.allDone();
}
