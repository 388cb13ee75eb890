import { assistant, conversation } from "@plexus/assistant";
import { memoryBudget, raceSignal, sleep } from "@plexus/core";
import { ThreadClient, graphContract, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterEach, expect, test, vi } from "vitest";
import { AdmissionQueue } from "../../packages/mesh/src/data/partitions/admission-queue.ts";
import { useAssistants } from "../support/assistants.ts";
import { gate } from "../support/mesh.ts";
import { outcome, start } from "./processes.ts";
import { trip } from "./programs/trip.ts";
import { FOURTH_RELEASE, hasRelease } from "./released-build.ts";

const assistants = useAssistants();
const { meshes } = assistants;
const PATIENT = { timeout: 20_000 };

afterEach(() => void vi.restoreAllMocks());

test.skipIf(!hasRelease)(
  "a cancel refuses an invoke that a client of 0.4.0 resends to a saturated host",
  async () => {
    const [mesh, graph] = [await meshes.join(), trip(async () => "", [])];
    await hostGraph(mesh, graph);
    await using old = start(meshes, FOURTH_RELEASE, "delayed-sender", "run");
    const [entered, relieved] = [gate(), gate()];
    vi.spyOn(AdmissionQueue.prototype, "enter").mockImplementationOnce(
      (signal) => (entered.open(), raceSignal(relieved.opened, signal)),
    );
    await entered.opened;
    process.kill(old.pid, "SIGSTOP");
    await sleep(10_500); // the owner answers that the run has not begun

    expect(await remoteGraph(mesh, graph).cancel("one")).toBe(true);
    relieved.open();
    process.kill(old.pid, "SIGCONT");

    expect(await outcome(old, "outcomes")).toBe("CANCELED accepted");
  },
  120_000,
);

test.skipIf(!hasRelease).each(["stays", "changes"])(
  "a deletion refuses a message that a client of 0.4.0 has announced, if the owner %s",
  async (owner) => {
    const first = await assistants.host(assistant("viewer"));
    const chat = conversation(await meshes.join(), "viewer", "one");
    const nats = await meshes.nats();
    const writes = nats.subscribe(`${meshes.name}.log.*.*.=o.w`, { max: 1 });
    await using old = start(meshes, FOURTH_RELEASE, "delayed-sender");
    vi.spyOn(AdmissionQueue.prototype, "enter").mockImplementationOnce(
      () => void process.kill(old.pid, "SIGSTOP"),
    );
    await expect.poll(() => writes.getReceived(), PATIENT).toBe(1);

    await chat.delete();
    if (owner === "changes") await first.drain().then(() => assistants.host(assistant("viewer")));
    process.kill(old.pid, "SIGCONT");

    expect(await outcome(old, "outcomes")).toBe("CANCELED accepted");
  },
  120_000,
);

test.skipIf(!hasRelease).each([
  ["first", "CANCELED accepted"],
  ["another", "accepted accepted"],
])(
  "a cancel of the run %s meets the waiting upload of a client of 0.4.0",
  async (run, outcomes) => {
    const mesh = await meshes.join();
    await hostGraph(
      mesh,
      trip(async () => "", []),
    );
    vi.spyOn(memoryBudget, "limit", "get").mockReturnValue(4e6);
    using full = memoryBudget.reserve("request", "workflow-trip.invoke 0", 4e6);
    await using old = start(meshes, FOURTH_RELEASE, "delayed-sender", "large-run");
    await expect.poll(() => memoryBudget.uses.request.waiting, PATIENT).toBe(1);

    await new ThreadClient(mesh, graphContract("trip")).tell("one", "cancel", { run }); // as a parent does
    full[Symbol.dispose]();

    expect(await outcome(old, "outcomes")).toBe(outcomes);
  },
);
