import {
  job,
  reminder,
  resultTurn,
  scheduleTurn,
  topicTurn,
  webhookTurn,
} from "./assistant-kinds.ts";
import {
  command,
  follower,
  framework,
  listener,
  run,
  schedule,
  subscription,
  task,
} from "./handler-kinds.ts";
import type { Kind } from "./kind.ts";

/** The columns of the table. */
export const KINDS: Readonly<Record<string, Kind>> = {
  task,
  listener,
  subscription,
  command,
  follower,
  schedule,
  run,
  framework,
  "topic-turn": topicTurn,
  "webhook-turn": webhookTurn,
  "schedule-turn": scheduleTurn,
  job,
  "result-turn": resultTurn,
  reminder,
};
