// Agents of OpenAI's Agents SDK as agents of a mesh. It needs the package `@openai/agents`.
export { hostAgent, recorded, recordedRun } from "@plexus/frameworks/openai-agents";
export type { OpenAiRunOptions } from "@plexus/frameworks/openai-agents";
