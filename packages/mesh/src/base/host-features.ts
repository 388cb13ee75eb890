/**
 * The features that each host announces in its registry record. A process of 0.9.0 uses a feature
 * only if all hosts concerned announce it, so no name may go while the two can share a mesh.
 */
export const HOST_FEATURES = [
  "check-marks", // keeps the imported texts from the model that an export has marked as withheld or rewritten
  "dead-letters", // keeps failed commands, turns and runs as dead letters, and takes their retries
  "heartbeats", // counts the renewal of a process's anchor record for its other records, and for its partition leases
  "canary-share", // follows a canary's share, also in the assignment of partitions; owners of entities do not announce it
  "postponed-commands", // recognizes the durable commands that have ended while an earlier one of their partition was postponed
  "job-cleanup", // finishes a conversation's deletion when its colleagues have a host again
  "tenant-pools", // finds the tasks of tenants that have no consumer, and lets idle consumers of tenants be deleted
  "listener-turns", // gives a retried event its key's turn, and skips the events that an operator has chosen
  "group-parts", // continues a retried group of `gather` after the parts that are handled
  "moved-effects", // dates and orders the effects that a sweep has moved by their first write
  "call-counts", // charges a budget of calls at the broker for a role that may not
  "cascades", // passes on the first event of a cascade, and obeys a stop
  "retry-terms", // runs the effects again that a retry names, and does not charge a retried task
  "open-work", // compares its contract with the open tasks and events, for plexus doctor
  "answer-watch", // wakes the tasks of a listener that wait at the broker for an answer
  "later-events", // counts the later events of a key for an inbox that may not read the topic
  "retry-steps", // keeps the first steps of a loop that a retry asks again, and drops kept failures if a retry says so
  "exact-effects", // parks the work whose records only a host of 0.9.0 can match to its calls
  "unconfirmed-tasks", // finds out whether the task exists that a listener's last dispatcher was about to store
] as const;

/** The name of something that a host announces that it can do. */
export type HostFeature = (typeof HOST_FEATURES)[number];
