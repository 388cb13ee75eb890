import { readModelCalls } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { Findings } from "./findings.ts";
import { messageOf } from "./of-trace.ts";
import type { WorkScope } from "./subject.ts";

/** Adds the logged model calls of a task or run, and of the work that it has caused. */
export async function ofModels(mesh: Mesh, reach: WorkScope, found: Findings): Promise<void> {
  const { task, run, trace, root, below } = reach;
  const [ofTask, ofRun, ofTrace] = await Promise.all([
    task ? readModelCalls(mesh, { handled: task }) : [],
    run ? readModelCalls(mesh, { graph: run.graph, thread: run.thread, run: run.run }) : [],
    trace ? readModelCalls(mesh, { trace }) : [],
  ]);
  const caused = new Set(below.map(messageOf));
  const further = ofTrace.filter(({ handled }) => root || (handled && caused.has(handled)));
  const recorded = found.has("models");
  for (const call of [...ofTask, ...ofRun, ...further]) {
    const { id, at, group, model = group, outcome, answer, toolCalls } = call;
    const fact = { at, value: call };
    if (outcome !== "ok") {
      found.add(
        "models",
        { ...fact, text: `Model ${model} gave no answer: ${outcome}.`, tone: "bad" },
        id,
      );
    } else if (answer !== undefined) found.answer(model, { text: answer, toolCalls }, fact);
    else {
      if (!recorded) found.add("models", { ...fact, text: `Model ${model} was asked.` }, id);
      found.missing.add("The words of some model calls. PLEXUS_LLM_CALLS=content keeps them.");
    }
  }
  if (!found.has("models")) {
    found.missing.add(
      "No call of a model: it made none, or PLEXUS_LLM_CALLS=content was not set, or the log has dropped it since.",
    );
  }
}
