// What each agent may do. With `plexus dev --secure`, the broker refuses all else.
import { role } from "plexus";
import { Editor, Researcher } from "./contracts.ts";

export const researcher = role("researcher", { hosts: [Researcher], models: true });

export const editor = role("editor", {
  hosts: [Editor, { graph: "research" }],
  runs: [{ graph: "research" }],
  submits: [Researcher],
  models: true,
});
