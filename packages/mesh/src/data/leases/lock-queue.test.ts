import { expect, test } from "vitest";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";

const meshes = useMeshes();

async function subscriptions(): Promise<number> {
  const answer = await fetch(`${meshes.broker.monitorUrl}/subsz`);
  return ((await answer.json()) as { num_subscriptions: number }).num_subscriptions;
}

test("many who wait in two processes cost no more subscriptions than one, and get the lock in their order", async () => {
  const [holder, one, two] = [await meshes.join(), await meshes.join(), await meshes.join()];
  const held = await holder.lock("file", { intent: "hold" });
  const order: string[] = [];
  const take = async (mesh: typeof one, intent: string): Promise<void> => {
    const lock = await mesh.lock("file", { intent, wait: "55s" });
    order.push(intent);
    await lock.release();
  };
  const waiters = async (): Promise<string[]> =>
    (await holder.locks())[0]!.waiters.map(({ intent }) => intent);
  const first = [take(one, "one"), take(two, "two")];
  await expect.poll(waiters, { timeout: 20_000, interval: 100 }).toHaveLength(2);
  const before = await subscriptions();
  const rest = upTo(sized(60, 300)).map((n) => take(n % 2 === 0 ? one : two, `${n}`));
  await expect.poll(waiters, { timeout: 20_000, interval: 100 }).toHaveLength(2 + rest.length);
  expect(await subscriptions()).toBe(before);
  const expected = await waiters();
  await held.release();
  await Promise.all([...first, ...rest]);
  expect(order).toEqual(expected);
});

test("many locks that others hold are waited for at once, each by those who want it", async () => {
  const [holder, mesh] = [await meshes.join(), await meshes.join()];
  const count = sized(50, 100);
  const held = await Promise.all(
    upTo(count).map((n) => holder.lock(`file ${n}`, { intent: "hold" })),
  );
  const got = new Set<number>();
  const waiting = upTo(count).map(async (n) => {
    await using lock = await mesh.lock(`file ${n}`, { intent: "edit", wait: "55s" });
    got.add(n);
    return lock.name;
  });
  const seen = async (): Promise<number> =>
    (await holder.locks()).filter(({ waiters }) => waiters.length === 1).length;
  await expect.poll(seen, { timeout: 20_000, interval: 100 }).toBe(count);
  await held[42]!.release();
  expect(await waiting[42]).toBe("file 42");
  expect([...got]).toEqual([42]);
  await Promise.all(held.map((lock) => lock.release()));
  expect(await Promise.all(waiting)).toEqual(upTo(count).map((n) => `file ${n}`));
});
