import { DiscardPolicy, RetentionPolicy, type StreamConfig } from "@nats-io/jetstream";
import type { Subjects } from "@plexus/core";

/**
 * Each subject refuses all messages after its first. That costs the broker less than an expectation
 * header, and binds every writer.
 */
export const FIRST_ONLY = {
  max_msgs_per_subject: 1,
  discard: DiscardPolicy.New,
  discard_new_per_subject: true,
};

/** The stream in which a mesh's tasks wait. */
export function queueConfig(subjects: Subjects): Partial<StreamConfig> & { name: string } {
  return {
    name: subjects.stream("tasks"),
    subjects: [`${subjects.root}.task.>`],
    retention: RetentionPolicy.Workqueue,
    allow_msg_schedules: true,
    allow_atomic: true, // listeners store their tasks and their position together
    ...(subjects.owner === undefined ? {} : { allow_msg_ttl: true }),
  };
}
