import type { Models } from "@plexus/llm";
import { monthIndex } from "../base/calendar.ts";
import { describeViews, type Note, quarterOf } from "../analysis/commentary.ts";
import { InOrder } from "../base/in-order.ts";
import { MonthlyViews, type Views } from "../analysis/monthly-views.ts";
import { Commentary, FundamentalViews, SentimentViews } from "../contracts/topics.ts";
import { Ahead } from "./ahead.ts";
import { follow } from "./follow.ts";
import { Inflow } from "./inflow.ts";
import { openDeskModels, reasonOf } from "./models.ts";
import { Outflow } from "./outflow.ts";
import type { Part } from "./part.ts";
import { recorded } from "./recorded.ts";
import type { Station } from "./station.ts";

const SYSTEM =
  "You write the quarterly note of a trading desk: two plain sentences about what the figures say, no advice, no figures of your own.";
/** Maximum number of notes being written concurrently. */
const MAX_WRITING = 8;
/** Maximum number of months whose views are buffered, since one analyst may run ahead of the other. */
const MAX_MONTHS = 2_400;

/**
 * Writes a note about every quarter. Uses a model if the environment configures one, and falls back to a template if the model does not
 * answer in time. No other process waits for the notes. Replicas take quarters in turn.
 */
export function openCommentary(station: Station): Part {
  const { seat } = station;
  const source = seat.index;
  const received = station.received("views");
  const sent = station.sent("notes");
  const views = new MonthlyViews(MAX_MONTHS);
  const notes = new InOrder<Note>();
  const ahead = new Ahead(MAX_WRITING, (error) => station.fail(error));
  let models: Models | undefined;

  return {
    close: async () => models?.[Symbol.asyncDispose](),
    async prepare({ replicas, modelWithinMs }) {
      models = await openDeskModels(station, modelWithinMs);
      const known = await writtenNotes(station);
      const outflow = await Outflow.open(station, Commentary, { source });
      const inflows = [
        new Inflow(station, replicas.fundamental),
        new Inflow(station, replicas.sentiment),
      ] as const;

      function publish(note: Note): Promise<void> | undefined {
        let published: Promise<void> | undefined;
        for (const next of notes.push(Math.floor(note.seq / seat.of), note)) {
          station.count(`written:${next.mode}`).value += 1;
          if (next.reason !== undefined) station.count("degraded").value += 1;
          sent.value += 1;
          published = outflow.publish((number) => ({ kind: "note", source, number, note: next }));
        }
        return published;
      }

      function take(month: number): Promise<void> | undefined {
        received.value += 1;
        const complete = views.get(month);
        const quarter = complete && quarterOf(complete.fundamental);
        if (quarter === undefined || quarter % seat.of !== seat.index) return undefined;
        return ahead.add(known.get(quarter) ?? write(models, quarter, complete!), publish);
      }

      async function end(): Promise<void> {
        await ahead.idle();
        await outflow.end();
        station.enter("done");
      }

      const checkEnd = (): Promise<void> | undefined =>
        inflows.every(({ ended }) => ended) ? end() : undefined;
      await Promise.all([
        follow(station, FundamentalViews, inflows[0], (event) => {
          if (event.kind === "end") return checkEnd();
          const month = monthIndex(event.view.asOf);
          return views.add(month, "fundamental", event.view) ? take(month) : undefined;
        }),
        follow(station, SentimentViews, inflows[1], (event) => {
          if (event.kind === "end") return checkEnd();
          const month = monthIndex(event.view.asOf);
          return views.add(month, "sentiment", event.view) ? take(month) : undefined;
        }),
      ]);
    },
  };
}

/** Loads the notes that were published before a restart or by another replica, keyed by quarter. */
async function writtenNotes({ mesh }: Station): Promise<Map<number, Note>> {
  const found = new Map<number, Note>();
  for (const { event } of await recorded(mesh, Commentary)) {
    if (event.kind === "note") found.set(event.note.seq, event.note);
  }
  return found;
}

function write(models: Models | undefined, seq: number, views: Views): Note | Promise<Note> {
  const { asOf } = views.fundamental;
  const facts = describeViews(views);
  const template = { seq, asOf, mode: "template", text: facts } as const;
  if (models === undefined) return template;
  return models
    .generate(
      "commentary",
      { system: SYSTEM, prompt: facts, temperature: 0 },
      { agent: "commentary" },
    )
    .then(
      ({ text }): Note => ({ seq, asOf, mode: "model", text }),
      (error: unknown): Note => ({ ...template, reason: reasonOf(error) }),
    );
}
