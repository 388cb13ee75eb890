// State travels in the `Work` and in the fields of errors, and not beneath the layers.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { packageFolders, sourceFolder, sourcesOf } from "./support/imports.ts";

const SOURCES = [...packageFolders().keys()].flatMap((name) =>
  sourcesOf(name).map((file) => ({
    file: `${name}/${file}`,
    text: readFileSync(join(sourceFolder(name), file), "utf8"),
  })),
);

const filesWith = (pattern: RegExp): string[] =>
  SOURCES.filter(({ text }) => pattern.test(text)).map(({ file }) => file);

/** The files that call `currentWork()`, by their reason. All other code gets an argument. */
const LOOKUPS = {
  "a user's code calls into Plexus": `
    assistant/client/{conversation,list-all,sending,turn-stream}
    bundle/sleep
    core/effects/{effect-local,effects}
    llm/{begin-call,guard,models,memory/open-memory,services/caller,tools/loop}
    mesh/{mesh,base/log,api/child-call,api/decisions,api/questions,api/traces}
    mesh/data/{journals/client,state/shared-state}
    mesh/durable/{entities/client,schedules/schedules,search/task-index,tasks/events,tasks/handle}
    mesh/durable/workers/{effect-records,scope}
    mesh/durable/isolation/{submit-once,task-router,unresolved-task}
    mesh/messaging/calls/{client,emitting-scope,unary-call}
    mesh/messaging/topics/{durable-publisher,publisher}
    mesh/{observation/traces/tracer,replay/pretended-inbox,replay/replay-mesh,trust/decisions/decisions}
    workflow/{graph/compiled-graph,remote/remote-graph,waits/node-waits,waits/races}
    workspace/client/retry`,
  "a handler, a tool or a callback of Plexus's own is called as a user's would be": `
    assistant/{host/commands,jobs/execution,jobs/tools,team/waiting,turn/tools/bound-tool}
    core/loop/tool-call
    frameworks/{effect-scope,final-errors}
    gateway/{forward/forward,imports/guard}
    llm/tools/generator
    workflow/{langgraph/runs,langgraph/thread-owner,remote/graph-task}`,
  "it derives the Work of a step or a part from the one around it": `
    assistant/{jobs/job-call,turn/tools/call-sends}
    core/base/ambient/{tracing,work}
    core/{failures/attempt-sequence,resilience/work-timeout,wire/stored-request}
    mesh/runtime/{handler-context,suspects/quarantine}
    workflow/runner/{execute,traced-step}`,
};

it("only the listed files look up the running work", () => {
  const listed = Object.values(LOOKUPS)
    .flatMap((lines) => lines.trim().split(/\s+/))
    .flatMap((line) => {
      const [folder, names = ""] = line.split(/[{}]/);
      return names.split(",").map((name) => `${folder}${name}.ts`);
    });
  expect(filesWith(/\bcurrentWork\(/).toSorted()).toEqual(listed.toSorted());
});

/** The weak collections of these files have keys of a type like `object`, which are no errors. */
const LOOSE_KEYS = new Set([
  "assistant/ai-sdk/tool.ts",
  "assistant/host/session.ts",
  "assistant/team/team.ts",
  "assistant/turn/definition.ts",
  "assistant/turn/reply-parts.ts",
  "cli/workflow/file.ts",
  "core/base/ambient/work-parts.ts",
  "core/effects/effect-local.ts",
  "core/effects/used-ids.ts",
  "core/effects/warn-once.ts",
  "core/media/attachment.ts",
  "core/placement/ring.ts",
  "frameworks/mastra.ts",
  "frameworks/openai-tool.ts",
  "frameworks/run-context.ts",
  "llm/providers/history/signed-thinking.ts",
  "llm/spending/rate-limit.ts",
  "mesh/base/varying-values.ts",
  "mesh/durable/questions/asking.ts",
  "mesh/messaging/calls/client.ts",
  "mesh/runtime/membership/registry.ts",
  "mesh/session-of.ts",
  "mesh/transport/connection/ticker.ts",
  "mesh/transport/jetstream/leader-changes.ts",
  "mesh/transport/streams/broker-disk.ts",
  "mesh/trust/roles/partner-rights.ts",
  "workflow/langgraph/saver.ts",
  "workflow/model/growing-list.ts",
  "workflow/remote/held-lists.ts",
  "workflow/runner/traced-step.ts",
  "workflow/storage/unmerged.ts",
  "workflow/waits/races.ts",
  "workspace/client/parts.ts",
]);

it("no module changes another when it is imported", () => {
  const changes = /^(?:Object\.assign\(|\w+(?:\.\w+)+ (?:\?\?)?= )|\brunningHandler\b/m;
  expect(filesWith(changes)).toEqual([]);
});

// Facts about a failure belong in core/src/outages/failure-facts.ts.
it("no WeakMap or WeakSet is keyed by an error", () => {
  const subclasses = SOURCES.flatMap(({ text }) =>
    Array.from(text.matchAll(/\bclass (\w+)\S* extends \w*Error\b/g), (found) => found[1]),
  );
  const namesError = new RegExp(`Error|Exception|\\b(?:${subclasses.join("|")})\\b`);
  const admitsError = /^$|\b(?:object|WeakKey|any)\b|^\w$|^\{\}$/;
  const wrong = SOURCES.flatMap(({ file, text }) =>
    Array.from(text.matchAll(/\bWeak(?:Map|Set)(?:<\s*([^,>]+)|\()/g), ([, key = ""]) => key)
      .filter((key) => namesError.test(key) || (admitsError.test(key) && !LOOSE_KEYS.has(file)))
      .map((key) => `${file} has keys of the type ${key || "WeakKey"}`),
  );
  expect(wrong).toEqual([]);
});

// Anything else that the running code has to find is a field of its `Work`.
it("only the running work, a framework's recording and a replay have an ambient store", () => {
  const stores = SOURCES.flatMap(({ file, text }) =>
    Array.from(text.matchAll(/\bnew AsyncLocalStorage\b/g), () => file),
  );
  expect(stores.toSorted()).toEqual([
    "cli/replay/model-calls.ts",
    "core/base/ambient/work.ts",
    "frameworks/effect-scope.ts",
    "mesh/replay/replay-mesh.ts",
  ]);
});
