import { AsyncLocalStorage } from "node:async_hooks";
import type { Mesh } from "@plexus/mesh";
import { type Command, Commands, Statuses } from "../contracts/desk-topics.ts";
import { loadRole } from "./load-role.ts";
import { type Seat, seatName, Station } from "./station.ts";
import { agents } from "../contracts/contracts.ts";

const STATUS_EVERY_MS = 500;
/** With standbys, no desk watches the statuses, and only a restarted process reads one. */
const STANDBY_STATUS_EVERY_MS = 5_000;

type StatusRole = Exclude<keyof typeof agents, "order">;

/**
 * Runs one process of the application. Executes the desk's commands, including those sent before the process started, and publishes a
 * status twice a second. The first error is passed to `failed`, which should restart the process. Disposing drains the process.
 */
export async function takeSeat(
  mesh: Mesh,
  seat: Seat,
  failed: (error: unknown) => void,
): Promise<AsyncDisposable> {
  let told: Promise<void> | undefined;
  let news = false;
  /** Publishes one status at a time, so that a broker outage queues only the latest status. */
  const report = (): void => {
    news = true;
    told ??= tell();
  };
  const tell = async (): Promise<void> => {
    while (news) {
      news = false;
      // Ignore failures, because the next status replaces this one.
      await mesh.publish(Statuses, station.status()).catch(() => undefined);
    }
    told = undefined;
  };
  const last = await mesh.topics.last(Statuses, { where: { seat: seatName(seat) } });
  const station = new Station(mesh, seat, { before: last?.value, announce: report, failed });
  const part = (await loadRole(seat.role))(station);
  // Run the feed outside the start command's async context, so that bars start their own traces.
  const outside = AsyncLocalStorage.snapshot();
  const { promise: informed, resolve: isInformed } = Promise.withResolvers<void>();

  async function obey(command: Command): Promise<void> {
    switch (command.kind) {
      case "prepare":
        station.hasStandbys = command.plan.standbys === true;
        if (station.hasStandbys) {
          clearInterval(timer);
          timer = setInterval(report, STANDBY_STATUS_EVERY_MS);
        }
        await part.prepare(command.plan);
        station.enter("ready");
        if (station.hasStandbys) Promise.all(station.replays).then(sayUpToDate, fail);
        return;
      case "start":
        // Start only after replaying all stored commands, which may include a "stop".
        informed.then(() => outside(() => part.start?.(command.startAt))).catch(fail);
        return;
      case "hold":
        part.hold?.();
        report();
        return;
      case "stop":
        part.stop?.(command.limit);
        return;
      case "trouble":
        if (command.seat === station.name) station.trouble = command;
        return;
      case "finish":
        station.enter("finished");
    }
  }
  const fail = (error: unknown): void => station.fail(error);
  const sayUpToDate = (): void => console.log(`${seat.role} is up to date`);

  const hosted = await (part.host?.() ??
    mesh.host(agents[seat.role as StatusRole], { status: () => station.status() }));
  let timer = setInterval(report, STATUS_EVERY_MS);
  report();
  const commands = await mesh.subscribe(Commands, (command) => obey(command).catch(fail), {
    from: "all",
  });
  commands.caughtUp.then(isInformed, fail);
  return {
    async [Symbol.asyncDispose]() {
      station.isLeaving = true;
      clearInterval(timer);
      await commands.unsubscribe();
      part.leave?.();
      await hosted.drain();
      await part.close?.();
    },
  };
}
