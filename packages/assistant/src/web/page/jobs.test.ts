import { expect, it } from "vitest";
import type { ShownJob } from "./chat.ts";
import { Jobs } from "./jobs.ts";
import { ChatServer } from "./server.ts";

function job(id: string, status: ShownJob["status"]): ShownJob {
  const parent = id.includes(".") && { parent: id.replace(/\.\d+$/, "") };
  const ended = status !== "running" && { endedAt: 1 };
  return { id, kind: "tool", name: "dig", status, askedAt: 0, ...parent, ...ended };
}

/** A page whose server gives these answers to its requests, one after the other. */
function open(...answers: Response[]) {
  const shown: string[][] = [];
  const jobs = new Jobs((all) => shown.push(all.map(({ id, status }) => `${id} ${status}`)));
  const fetch = async () => answers.shift()!;
  const server = new ChatServer("c", { fetch }, new AbortController().signal);
  return {
    shown,
    show: () => jobs.show(server),
    handleEvent: (one: ShownJob) => jobs.handleEvent({ type: "job", position: "1", job: one }),
    rewind: () => jobs.handleEvent({ type: "rewind", position: "1" }),
  };
}

it("keeps the changes that arrive while the jobs are loading, in the order of the tree", async () => {
  const page = open(Response.json({ jobs: [job("job-2", "running"), job("job-10", "running")] }));
  const loading = page.show();
  page.handleEvent(job("job-10", "completed"));
  page.handleEvent(job("job-2.1", "failed"));
  page.handleEvent(job("job-11", "running"));
  page.handleEvent(job("job-11", "completed"));
  await loading;
  await page.show();
  expect(page.shown).toEqual([
    ["job-2 running", "job-2.1 failed", "job-10 completed", "job-11 completed"],
  ]);
});

it("does not bring back a job that an edit has abandoned", async () => {
  const page = open(
    Response.json({ jobs: [job("job-1", "running")] }),
    Response.json({ jobs: [] }),
  );
  await page.show();
  page.rewind();
  await page.show();
  page.handleEvent(job("job-1", "canceled"));
  await page.show();
  expect(page.shown.at(-1)).toEqual([]);
});

it("asks again after an outage, but not after a server has refused the route", async () => {
  const page = open(new Response("", { status: 503 }), new Response("", { status: 404 }));
  await expect(page.show()).rejects.toMatchObject({ statusCode: 503 });
  await expect(page.show()).rejects.toMatchObject({ statusCode: 404 });
  await expect(page.show()).resolves.toBeUndefined();
});
