import { expect, test } from "vitest";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { WorkspacePlace } from "../places/workspace-place.ts";
import type { Commit } from "../places/workplace.ts";
import { takeAllBack, takeBack } from "./take-back.ts";

const meshes = useMeshes();
const lines = (first: string, last: string) => `${first}\nb\nc\nd\n${last}\n`;
const START = { "cart.ts": lines("a", "e"), "old.ts": "old\n" };

async function project() {
  const mesh = await meshes.join();
  await mesh.hostWorkspaces();
  const place = new WorkspacePlace(mesh, "integrator");
  async function commit(id: string, files: Record<string, string | null>): Promise<Commit> {
    await place.attempt({ id, agent: place.agent, title: id, vote: false }, async (draft) => {
      await Promise.all(Object.keys(files).map((path) => draft.read(path)));
      for (const [path, text] of Object.entries(files)) draft.write(path, text);
    });
    return (await place.history.commits()).at(-1)!;
  }
  await commit("start", START);
  return { place, commit, head: async () => Object.fromEntries((await place.snapshot()).tree) };
}

test("a commit is taken back whole, and later changes to other lines stay", async () => {
  const { place, commit, head } = await project();
  const changes = { "cart.ts": lines("bad", "e"), "old.ts": null, "new.ts": "new\n" };
  const bad = await commit("bad", changes);
  const later = await commit("later", { "cart.ts": lines("bad", "later") });
  expect(await takeBack(place, bad, 1)).toBe(later.version + 1);
  expect(await head()).toEqual({ ...START, "cart.ts": lines("a", "later") });
});

test("a commit that another stands on goes only together with it, and only while they are the newest", async () => {
  const { place, commit, head } = await project();
  const bad = await commit("bad", { "old.ts": null, "cart.ts": lines("bad", "e") });
  const onIt = await commit("on-it", { "cart.ts": lines("worse", "e") });
  const newest = await commit("newest", { "cart.ts": lines("worse", "newest") });
  expect(await takeBack(place, bad, 1)).toBeUndefined();
  expect(await takeAllBack(place, [bad, onIt])).toBeUndefined();
  expect(await head()).toEqual({ "cart.ts": lines("worse", "newest") });
  expect(await takeAllBack(place, [bad, onIt, newest])).toBe(newest.version + 1);
  expect(await head()).toEqual(START);
});
