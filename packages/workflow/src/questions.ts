// The parts of workflows and conversations that a mesh's inbox needs. Not public.
export { graphContract, graphOf } from "./remote/graph-contract.ts";
export type { GraphMesh } from "./remote/graph-port.ts";
export { isAbandoned, taskOf, taskThread } from "./remote/task-thread.ts";
export { ThreadClient, boundsOf } from "./remote/thread-client.ts";
export { approvalsBefore, readConversationQuestions } from "./report/conversation-questions.ts";
export { readQuestions, type ThreadQuestion, type ThreadQuestions } from "./report/questions.ts";
