import { createHash, randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { Objm } from "@nats-io/obj";
import { MAX_VALUE_BYTES, MeshError, agent, role } from "@plexus/core";
import { afterAll, afterEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { filesWith } from "../../../../../../test/support/forgettable.ts";
import { gate, silent, useMeshes } from "../../../../../../test/support/mesh.ts";
import { startSecured } from "../../../../../../test/support/secured.ts";
import { sized } from "../../../../../../test/support/size.ts";
import { NewBlob, readBlob } from "../../../data/blobs/blob.ts";
import type { TaskContext, Mesh } from "../../../index.ts";
import { readEnvelope } from "../../../runtime/stored-envelope.ts";
import { sessionOf } from "../../../session-of.ts";
import { ObjectBucket } from "../../../transport/stores/object-bucket.ts";
import { belongsTo } from "../../../transport/streams/mesh-streams.ts";

const storeDir = mkdtempSync(join(tmpdir(), "plexus-large-"));
afterAll(() => rmSync(storeDir, { recursive: true }));
afterEach(() => void vi.restoreAllMocks());
const meshes = useMeshes({ storeDir, config: { max_payload: 65_536 } });
const patient = { timeout: 30_000 };

const bytes = z.instanceof(Uint8Array);
const durable = { retry: { attempts: 2, first: 5, max: 5 } } as const;
const capabilities = { scan: { input: bytes, output: bytes, durable } };
const Scanner = agent("scanner", { forgettable: true, capabilities });

const page = (size = 200_000): Uint8Array<ArrayBuffer> => randomBytes(size);
const digest = (data: unknown) =>
  createHash("sha256")
    .update(data as Uint8Array)
    .digest("hex");
const servicesOf = (mesh: Mesh) => sessionOf(mesh).tasks.services("scanner");
const owners = async (mesh: Mesh, task?: string) =>
  (await mesh.tasks.largeValues.list(task)).map(({ owner }) => owner.replace(/^\w+\./, ""));
const failed = () => new MeshError("AGENT_FAILED", "The paper has jammed.", { retryable: true });
const manager = async () => jetstreamManager(await meshes.nats());
const bucket = () => `${meshes.name}-values`;
const written = async () => (await (await manager()).streams.info(`OBJ_${bucket()}`)).state;
const held = async () => (await written()).messages;

/** Prunes as if all leases were over. */
async function pruneLater(mesh: Mesh) {
  using _ = vi.spyOn(ObjectBucket.prototype, "now").mockResolvedValue(Date.now() + 3_600_000);
  return await mesh.tasks.largeValues.prune();
}

/** Records a large effect, and fails as often as it is told to. */
function scanner(failures = 0) {
  const seen = { paid: 0, texts: [] as string[], failures };
  async function scan(input: Uint8Array, context: TaskContext) {
    const text = await context.effect("read.1", () => (seen.paid++, page()));
    seen.texts.push(digest(text));
    if (seen.failures-- > 0) throw failed();
    return Uint8Array.from(input);
  }
  return { seen, handlers: { scan } };
}

describe("a value that is larger than a message", () => {
  test("is a task's input, effect and result, and the effect is not repeated", async () => {
    const [host, client, other] = [await meshes.join(), await meshes.join(), await meshes.join()];
    const { seen, handlers } = scanner(1);
    await host.host(Scanner, handlers);
    const input = page(sized(3_000_000, MAX_VALUE_BYTES - 5));
    const task = await client.submit(Scanner, "scan", input, { priority: "low", tenant: "north" });
    expect(digest(await task.result())).toBe(digest(input));
    expect(digest(await other.tasks.get(task.id).result())).toBe(digest(input));
    expect(await other.tasks.list()).toMatchObject([{ state: "completed", attempt: 2 }]);
    expect([seen.paid, new Set(seen.texts).size, seen.texts.length]).toEqual([1, 1, 2]);
    const [effect] = await other.tasks.effects(task.id, "scanner");
    expect(digest(effect!.value)).toBe(seen.texts[0]);
    await expect.poll(() => owners(other), patient).toEqual(["effect.read=2E1", "result"]);
  }, 120_000);

  test("is refused beyond the limit before anything is stored, and a small one makes no store", async () => {
    const mesh = await meshes.join();
    const huge = new Uint8Array(MAX_VALUE_BYTES);
    await mesh.host(Scanner, { scan: (input) => (input.length === 0 ? huge : input) });
    const tooLarge = { code: "MESSAGE_TOO_LARGE", message: expect.stringContaining("128 MiB") };
    await expect(mesh.submit(Scanner, "scan", huge)).rejects.toMatchObject(tooLarge);
    await expect((await mesh.submit(Scanner, "scan", page(0))).result()).rejects.toMatchObject(
      tooLarge,
    );
    expect(await (await mesh.submit(Scanner, "scan", page(50_000))).result()).toHaveLength(50_000);
    await expect(held()).rejects.toThrow("stream not found");
  });

  test("stays with a dead letter, which is shown, retried, edited and discarded", async () => {
    const mesh = await meshes.join();
    const { seen, handlers } = scanner(6);
    await mesh.host(Scanner, handlers);
    const { deadLetters } = mesh.tasks;
    const inputs = [page(), page(10), page()];
    const ids: string[] = [];
    for (const input of inputs) {
      const task = await mesh.submit(Scanner, "scan", input, { priority: "high" });
      await expect(task.result()).rejects.toThrow("jammed");
      ids.push(task.id);
    }
    const [again = "", edited = "", discarded = ""] = ids;
    const letter = await deadLetters.get(again);
    expect([letter.priority, digest(letter.input)]).toEqual(["high", digest(inputs[0])]);
    expect(digest(await (await deadLetters.retry(again)).result())).toBe(digest(inputs[0]));
    expect(seen.paid).toBe(3);
    const input = page();
    expect(digest(await (await deadLetters.retry(edited, { input })).result())).toBe(digest(input));
    expect(await owners(mesh, discarded)).toContain("input");
    await deadLetters.discard(discarded);
    expect(await owners(mesh, discarded)).not.toContain("input");
  });

  test("goes on at another host when its own is drained after a large effect", async () => {
    const [first, second] = [await meshes.join(), await meshes.join()];
    const recorded = gate();
    const { seen, handlers } = scanner();
    const stuck = async (input: Uint8Array, context: TaskContext): Promise<never> => {
      await handlers.scan(input, context);
      recorded.open();
      return new Promise(() => undefined);
    };
    const hosted = await first.host(Scanner, { scan: stuck }, { drainTimeout: 1 });
    const task = await first.submit(Scanner, "scan", page(7));
    await recorded.opened;
    await hosted.drain();
    await second.host(Scanner, handlers);
    expect(await task.result()).toHaveLength(7);
    expect([seen.paid, new Set(seen.texts).size]).toEqual([1, 1]);
  });

  test("is stored once for one key, counts in its queue, and goes with a cancellation", async () => {
    const mesh = await meshes.join();
    const input = page();
    const task = await mesh.submit(Scanner, "scan", input, { key: "k" });
    expect((await mesh.submit(Scanner, "scan", input, { key: "k" })).id).toBe(task.id);
    await mesh.submit(Scanner, "scan", page(1));
    expect(await owners(mesh)).toEqual(["input"]);
    expect(await mesh.queues.list()).toMatchObject([{ agent: "scanner", backlog: 2 }]);
    await expect(mesh.tasks.largeValues.delete(task.id)).rejects.toThrow("Cancel it first");
    await task.cancel();
    expect(await held()).toBe(0);
  });

  test("is the input of a schedule, until that has another one or is removed", async () => {
    const mesh = await meshes.join();
    await mesh.host(Scanner, { scan: (input) => input });
    const set = (input: Uint8Array<ArrayBuffer>) =>
      mesh.schedules.set("nightly", { every: "1d", agent: Scanner, capability: "scan", input });
    await set(page());
    const input = page(40_000);
    expect(await set(input)).toMatchObject({ inputBytes: 40_003 });
    expect(await owners(mesh)).toEqual(["schedule.nightly"]);
    await new NewBlob(servicesOf(mesh), "scanner.schedule.nightly", page(), "An orphan").keep();
    expect(await pruneLater(mesh)).toMatchObject([{ bytes: 200_000 }]);
    const task = mesh.tasks.get(await mesh.schedules.trigger("nightly"));
    expect(digest(await task.result())).toBe(digest(input));
    const ofGraph = mesh.schedules.set("weekly", {
      every: "7d",
      graph: "report",
      input: { input },
    });
    await expect(ofGraph).rejects.toMatchObject({ code: "MESSAGE_TOO_LARGE" });
    await mesh.schedules.remove("nightly");
    expect(await held()).toBe(0);
  });

  test("moves with its task when the agent is isolated", async () => {
    const shared = await meshes.join();
    const input = page();
    const { id } = await shared.submit(Scanner, "scan", input);
    const mesh = await meshes.join({ isolated: true });
    await mesh.isolate({ agents: ["scanner"] });
    expect(await held()).toBe(0);
    await mesh.host(Scanner, { scan: (same) => same });
    expect(digest(await mesh.tasks.get(id).result())).toBe(digest(input));
    const streams = await Array.fromAsync((await manager()).streams.list("$O.>"));
    expect(streams.filter((one) => belongsTo(meshes.name, one))).toHaveLength(2);
    expect(streams.filter((one) => belongsTo(`${meshes.name}-values`, one))).toEqual([]);
  });
});

describe("a blob", () => {
  test("is kept as long as its record, and orphans are deleted", async () => {
    const mesh = await meshes.join();
    const { handlers } = scanner(2);
    await mesh.host(Scanner, handlers);
    const dead = await mesh.submit(Scanner, "scan", page());
    await expect(dead.result()).rejects.toThrow("jammed");
    const done = await mesh.submit(Scanner, "scan", page());
    await done.result();
    await expect.poll(() => servicesOf(mesh).store.queued(done.id), patient).toBeUndefined();
    const delayed = await mesh.submit(Scanner, "scan", page(), { delay: "30d" });
    const before = await held();
    // What a process leaves that dies before it has written the record, or all chunks.
    await new NewBlob(servicesOf(mesh), `${"0".repeat(26)}.input`, page(), "An orphan").keep();
    await (await meshes.nats()).request(`$O.${bucket()}.C.halfway`, page(100));
    expect(await pruneLater(mesh)).toHaveLength(1);
    expect(await held()).toBe(before);
    const { streams } = await manager();
    for (const kind of ["results", "effects"]) await streams.purge(`${meshes.name}-${kind}`);
    expect(await pruneLater(mesh)).toHaveLength(3);
    expect((await mesh.tasks.largeValues.list()).map(({ owner }) => owner)).toEqual(
      [dead, delayed].map(({ id }) => `${id}.input`),
    );
  });

  test("without a record is left alone during its lease", async () => {
    const mesh = await meshes.join();
    await servicesOf(mesh).store.open();
    await new NewBlob(servicesOf(mesh), `${"0".repeat(26)}.input`, page(), "An input").keep();
    await (await meshes.nats()).request(`$O.${bucket()}.C.underway`, page(100));
    const before = await held();
    expect(await mesh.tasks.largeValues.prune()).toEqual([]);
    expect(await held()).toBe(before);
  });

  test("is deleted by a host once its record has expired", async () => {
    vi.spyOn(ObjectBucket.prototype, "leaseMs", "get").mockReturnValue(200);
    const mesh = await meshes.join({ tasks: { results: "1s" } });
    await mesh.host(Scanner, { scan: () => page() });
    await mesh.submit(Scanner, "scan", page(1));
    await expect
      .poll(written, patient)
      .toMatchObject({ messages: 0, last_seq: expect.toSatisfy((n) => n >= 5) });
  });

  test("that is deleted or changed is an error, never another value", async () => {
    const mesh = await meshes.join();
    await mesh.host(Scanner, { scan: () => page() });
    const task = await mesh.submit(Scanner, "scan", page(1));
    await task.result();
    const objects = await new Objm(await meshes.nats()).open(bucket());
    const [{ name, size } = { name: "", size: 0 }] = await objects.list();
    expect(await objects.getBlob(name)).toHaveLength(size); // the library checks the digest
    await objects.putBlob({ name, options: { max_chunk_size: 60_000 } }, page(size));
    await expect(task.result()).rejects.toMatchObject({ code: "BAD_MESSAGE" });
    expect(await mesh.tasks.largeValues.delete(task.id)).toMatchObject([{ bytes: size }]);
    await expect(task.result()).rejects.toMatchObject({ code: "NO_VALUE" });
    expect([(await task.status()).state, await held()]).toEqual(["completed", 0]);
  });

  test("is never on the disk in the clear, and is unreadable once its person is forgotten", async () => {
    const mesh = await meshes.join();
    await mesh.host(Scanner, scanner().handlers);
    const input = page();
    const done = await mesh.submit(Scanner, "scan", input, { about: "ada" });
    expect(digest(await done.result())).toBe(digest(input));
    const delayed = await mesh.submit(Scanner, "scan", input, { about: "ada", delay: "1h" });
    expect(await mesh.tasks.report(delayed.id)).toHaveProperty("input");
    expect(await filesWith(storeDir, input.subarray(1_000, 1_032))).toEqual([]);
    await mesh.forget("ada");
    await expect(done.result()).rejects.toMatchObject({ code: "FORGOTTEN" });
    await expect(mesh.tasks.effects(done.id, "scanner")).rejects.toMatchObject({
      code: "FORGOTTEN",
    });
    expect(await mesh.tasks.report(delayed.id)).not.toHaveProperty("input");
  });
});

test("roles have large values with their tasks, and none of another agent's", async () => {
  const Secret = agent("scanner", { protection: "confidential", capabilities });
  const Other = agent("other", { capabilities });
  const roles = [
    role("worker", { hosts: [Secret] }),
    role("clerk", { submits: [Secret] }),
    role("reader", { reads: [Secret] }),
    role("stranger", { submits: [Other] }),
  ];
  await using site = await startSecured(roles, { log: silent, config: { max_payload: 65_536 } });
  const [worker, clerk, stranger] = [
    await site.join("worker", "worker"),
    await site.join("clerk", "clerk"),
    await site.join("stranger", "stranger"),
  ];
  const input = page();
  const task = await clerk.submit(Secret, "scan", input);
  const { payload } = readEnvelope((await servicesOf(clerk).store.queued(task.id))!.data);
  const owner = `${task.id}.input`;
  // Even with the reference.
  await expect(readBlob(servicesOf(stranger), owner, payload)).rejects.toMatchObject({
    code: "UNAUTHORIZED",
  });
  expect(await stranger.tasks.largeValues.list()).toEqual([]);
  await expect(readBlob(servicesOf(clerk), `${task.id}.result`, payload)).rejects.toMatchObject({
    code: "NO_VALUE",
  });
  await worker.host(Secret, scanner(1).handlers);
  expect(digest(await task.result())).toBe(digest(input));
  await expect.poll(() => owners(clerk), patient).toEqual(["effect.read=2E1", "result"]);
  const { tasks } = await site.join("reader", "reader");
  expect(digest(await tasks.get(task.id).result())).toBe(digest(input));
  await expect(tasks.largeValues.delete(task.id)).rejects.toThrow("submits: [<the agent>]");
}, 60_000);
