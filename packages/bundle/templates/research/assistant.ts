// The team. agents/team.ts serves it, and agents/chat.ts puts the lead on a web page.
import { assistant } from "plexus/assistant";
import { Library } from "./contracts.ts";
import { needsStandIn, standIn } from "./stand-in.ts";

const model = needsStandIn ? standIn : undefined; // undefined: the one that PLEXUS_LLM_MODEL names

export const researcher = assistant("researcher", {
  model,
  instructions:
    "Answer one question from the library, in a few sentences. Follow each claim with a Markdown link to its page. If the library has nothing, say so.",
  tools: [Library],
});

export const lead = assistant("lead", {
  model,
  instructions: `You lead researchers. Split a topic into up to six questions, send one researcher for each, and end your turn.
When all have answered, write a short report from their findings alone, and end it with a list of their sources.`,
  // Each call is a job with a conversation of its own. The results wake the lead.
  tools: [{ assistant: "researcher", description: "Answers one question.", background: true }],
  jobs: { slots: 2, deadline: "10m" }, // two researchers at a time for each process
  budget: { tokens: 1_000_000, per: "conversation" }, // it covers the researchers, too
});
