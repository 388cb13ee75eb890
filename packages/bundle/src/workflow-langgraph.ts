// Graphs of LangGraph.js as agents of a mesh.
export {
  langGraphContract,
  langGraphHandlers,
  langGraphJournal,
  langGraphSaver,
} from "@plexus/workflow/langgraph";
export type {
  LangGraph,
  LangGraphChunk,
  LangGraphMode,
  LangGraphOptions,
  LangGraphResume,
  LangGraphState,
} from "@plexus/workflow/langgraph";
