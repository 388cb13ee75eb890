import { role } from "plexus";
import { Analyst } from "./contract.ts";

export const analyst = role("analyst", { hosts: [Analyst] });
export const desk = role("desk", { calls: [Analyst], submits: [Analyst] });
