import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startProcess } from "../support/processes.ts";
import { sleep } from "./clock.ts";
import { Remote } from "./remote.ts";
import type { Kind, LoneWork } from "./roles/lone-work.ts";
import type { Bench } from "./rounds.ts";
import { spread } from "./stats.ts";

const BEFORE = "writes before the handler";
const REPEATS = 9;
/** Longer than a host holds an acknowledgment, and than the broker delays a consumer's state. */
const PAUSE_MS = 400;

interface Write {
  readonly at: number;
  /** The broker saves a consumer's state in the background, so no delivery waits for it. */
  readonly isOfConsumer: boolean;
}

/** The flushes in a log of strace, and the files that were opened for a synchronous write. */
function writesIn(log: string): Write[] {
  const calls = log.matchAll(/^\d+ +([\d.]+) (?:f(?:data)?sync\(|openat\(.*O_D?SYNC).*$/gm);
  // The host claims and renews its leases whether it has work or not.
  const ofWork = calls.filter(([line]) => !line.includes("-leases/"));
  return Array.from(ofWork, ([line, seconds]) => ({
    at: Number(seconds) * 1_000,
    isOfConsumer: line.includes("/obs/"),
  }));
}

/** Counts the writes to the disk that one piece of work costs an idle, flushing broker. */
export const writes: Bench<Kind> = {
  contenders: ["event", "task", "direct command", "durable command", "run"],
  rounds: { full: 1, quick: 1 },
  brokers: () => ({ flushed: true }),
  bars: [
    { name: `event: ${BEFORE}`, of: (value) => value("event", BEFORE), is: "at most", bar: 4 },
  ],
  async sample(kind, site) {
    using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-writes-"));
    const log = join(folder.path, "strace.log");
    await using host = Remote.start<LoneWork>("lone-work");
    await host.ask("host", site);
    await host.ask("one", kind); // creates the streams and consumers
    await using strace = startProcess([
      "strace",
      "--follow-forks",
      "--decode-fds=path",
      "--timestamps=unix,us",
      "--trace=fsync,fdatasync,openat",
      `--output=${log}`,
      `--attach=${site.brokerPid}`,
    ]);
    await sleep(1_000);
    const times = [];
    for (let n = 0; n < REPEATS; n++) {
      times.push(await host.ask("one", kind));
      await sleep(PAUSE_MS);
    }
    strace.child.kill("SIGINT");
    await strace.exited;
    const all = writesIn(readFileSync(log, "utf8"));
    if (all.length === 0) throw new Error("strace has seen no write of the broker.");
    const counts = times.map(({ sentAt, startedAt }) => {
      const own = all.filter(({ at }) => at >= sentAt && at < startedAt + PAUSE_MS);
      const before = own.filter(({ at }) => at < startedAt);
      return {
        [BEFORE]: before.length,
        "of those, awaited": before.filter(({ isOfConsumer }) => !isOfConsumer).length,
        "writes in all": own.length,
      };
    });
    return (Object.keys(counts[0]!) as (keyof (typeof counts)[0])[]).map((name) => ({
      name,
      unit: "writes",
      value: spread(counts.map((one) => one[name])).median,
    }));
  },
};
