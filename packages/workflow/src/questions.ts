// What the inbox of a mesh needs of workflows. Not public.
export { graphContract, graphOf } from "./remote/graph-contract.ts";
export type { GraphMesh } from "./remote/graph-port.ts";
export { isAbandoned, taskOf, taskThread } from "./remote/task-thread.ts";
export { ThreadClient, boundsOf } from "./remote/thread-client.ts";
export { readQuestions, type RunQuestion } from "./report/questions.ts";
