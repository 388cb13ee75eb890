export type { Action } from "./plan/action.ts";
export {
  conduct,
  type ConductOptions,
  type CrewOutcome,
  prepareFolder,
  prepareWorkspace,
} from "./crew/crew.ts";
export { sampleProject } from "./sample-project/sample-project.ts";
export { agentsOf, CrewPlan, MAX_AGENTS, MIN_AGENTS } from "./plan/plan.ts";
export { score, type Loss, type Score } from "./plan/score.ts";
export { uniform } from "./code/random.ts";
export type { Workplace } from "./places/workplace.ts";
export { roles } from "./plan/roles.ts";
