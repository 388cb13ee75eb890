import type { Campaign } from "../campaign.ts";
import { measureMemory, runBlockedKeys } from "./backlog.ts";
import { FAULTS, runFaults, type Fault } from "./faults.ts";
import { runLetters } from "./letters.ts";
import { runOverlaps } from "./overlaps.ts";

/** The first kill hits the only host, which therefore also reads the topic. */
const COURSE: readonly Fault[] = [
  "kill",
  "scale-out",
  "kill",
  "broker",
  "kill",
  "deploy",
  "outage",
  "kill",
  "scale-in",
];
const LONE_COURSE: readonly Fault[] = ["scale-out", "freeze", "kill", "broker", "deploy"];
const FEW = 10_000; // not scaled, because a host's bounded caches are still filling below this
const MAX_GROWTH = 1.1; // memory counts as flat if ten times the events need at most a tenth more
const EXAMPLES = 5;

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;

/** A listening capability under faults, and with long backlogs. */
export const eventCampaign: Campaign = {
  summary:
    "20,000 events of 2,000 keys on three brokers and 1 → 4 → 1 hosts: kills, a deploy, an outage; lone events on one broker, also with two dispatchers; groups and retried dead letters on one killed broker; overlaps within a key on a frozen one; backlogs of 100,000",
  faults: [...FAULTS, "lone", "letters", "overlaps", "backlog"],
  async run({ seed, scale, faults: chosen, log }) {
    const [keys, backlog] = [Math.ceil(2_000 * scale), FEW + Math.ceil(90_000 * scale)];
    const [lines, broken, figures] = [[] as string[], [] as string[], {}];
    const faults = COURSE.filter((one) => chosen?.includes(one) ?? true);
    if (faults.length > 0) {
      const outageMs = Math.max(3_000, 30_000 * scale);
      const report = await runFaults(
        { seed, brokers: "cluster", keys, hosts: 4, outageMs, faults },
        log,
      );
      const { lost, doubled, outOfOrder, paidWithoutDeath } = report.broken;
      lines.push(
        `events     ${report.events} of ${keys} keys in ${report.seconds} s, ${outOfOrder.length} out of order; the longest drain took ${report.longestDrainMs} ms`,
        `follow-ups ${report.followUps} stored, ${lost.length} lost, ${doubled.length} doubled`,
        `model      ${report.paidAgain} calls paid again after ${report.kills} kills, ${paidWithoutDeath.length} of them not in flight at a death; ${report.refused} refused in the outage`,
      );
      for (const [kind, all] of Object.entries(report.broken))
        broken.push(...all.slice(0, EXAMPLES).map((one) => `${kind}: ${one}`));
      Object.assign(figures, report);
    }
    if (chosen?.includes("lone") ?? true) {
      const plan = { seed, keys: Math.ceil(keys / 5), hosts: 2, outageMs: 0, everyMs: 30 };
      const lone = await runFaults({ ...plan, brokers: "flushing", faults: LONE_COURSE }, log);
      const all = Object.entries(lone.broken).flatMap(([kind, some]) =>
        some.slice(0, EXAMPLES).map((one) => `lone, ${kind}: ${one}`),
      );
      lines.push(
        `lone       ${lone.events} events with ${lone.followUps} follow-ups, ${lone.paidAgain} calls paid again; ${all.length} promises broken`,
      );
      broken.push(...all);
      Object.assign(figures, { lone });
    }
    if (chosen?.includes("letters") ?? true) {
      const letters = await runLetters(seed, keys, log);
      lines.push(
        `letters    ${letters.retried} retried among ${letters.events} events for two listeners, with ${letters.groups} groups and ${letters.kills} kills; ${letters.broken.length} promises broken`,
      );
      broken.push(...letters.broken.slice(0, EXAMPLES));
      Object.assign(figures, { letters });
    }
    if (chosen?.includes("overlaps") ?? true) {
      const overlaps = await runOverlaps(seed, Math.max(2, Math.ceil(12 * scale)), log);
      lines.push(
        `overlaps   ${overlaps.broken.length} among ${overlaps.executions} executions of ${overlaps.events} events, and ${overlaps.excused} more of events whose host was cut off`,
      );
      broken.push(...overlaps.broken.slice(0, EXAMPLES));
      Object.assign(figures, { overlaps });
    }
    if (chosen?.includes("backlog") ?? true) {
      log(`backlogs of ${backlog} events`);
      const blocked = await runBlockedKeys("cluster", backlog);
      lines.push(
        `keys       ${blocked.others} others took ${blocked.othersMs} ms behind a key with ${backlog} events and one that waits for a person`,
      );
      broken.push(...blocked.broken);
      const memory = [];
      for (const among of [1, keys, backlog]) {
        const [few = 0, many = 0] = await measureMemory("cluster", among, [FEW, backlog]);
        const where = among === 1 ? "behind one key" : `of up to ${among} keys`;
        lines.push(
          `memory     ${megabytes(few)} with ${FEW} and ${megabytes(many)} with ${backlog} waiting events ${where}`,
        );
        if (many > few * MAX_GROWTH) broken.push(`memory grows with the events ${where}`);
        memory.push({ keys: among, few, many });
      }
      Object.assign(figures, { blocked, memory });
    }
    return { ok: broken.length === 0, lines: [...lines, ...broken], figures };
  },
};
