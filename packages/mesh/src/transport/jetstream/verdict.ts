/**
 * The classification of a JetStream API error.
 * - `passing`: transient; the same request may succeed a moment later.
 * - `conflict`: something else already exists, or was written first.
 * - `limit`: a limit of the server, the account or the stream is reached.
 * - `permission`: the account or the stream does not allow the operation.
 * - `incompatible`: the broker does not understand or support the request.
 * - `missing`: there is no such stream, consumer or message.
 */
export type Verdict = "passing" | "conflict" | "limit" | "permission" | "incompatible" | "missing";

/**
 * The error codes that Plexus can receive, from server/errors.json of nats-server 2.15. The other codes concern mirrors, sources, push
 * consumers, counters, snapshots and moves, which Plexus does not request; they would count as `incompatible`.
 */
const CODES: Readonly<Record<Verdict, readonly number[]>> = {
  passing: [
    10_004, // incomplete results
    10_007, // the cluster is not assigned to this server
    10_008, // JetStream is temporarily unavailable
    10_009, // not the leader
    10_012, // consumer creation failed
    10_036, // not supported in clustered mode; seen while servers find each other
    10_041, // general Raft error
    10_048, // stream assignment failed
    10_049, // stream creation failed
    10_050, // stream deletion failed
    10_051, // general stream error
    10_069, // stream update failed
    10_075, // peer remapping failed
    10_077, // storing a message failed; the description may name a limit
    10_096, // the stream is being removed
    10_104, // creating the consumer's store failed
    10_118, // the stream is offline
    10_119, // the consumer is offline
    10_158, // a message with the same id is in flight
    10_163, // the last sequence of a subject is not known yet
    10_167, // too many requests
    10_176, // the batch is incomplete
    10_194, // the stream is offline, with a reason
    10_195, // the consumer is offline, with a reason
    10_210, // too many atomic batches in flight
    10_211, // too many batches in flight
    10_226, // the stream is being reconfigured
  ],
  conflict: [
    10_013, // the consumer exists with other settings
    10_058, // the stream exists with other settings
    10_060, // the expected stream does not match
    10_063, // the expected sequence does not match
    10_065, // another stream has some of the subjects
    10_070, // the expected last message id does not match
    10_071, // the expected last sequence does not match
    10_164, // another conditional write to the subject is in flight, or just was
    10_100, // another consumer has some of the subjects of a work queue
    10_105, // the consumer exists and is active
    10_148, // the consumer exists with other settings
  ],
  limit: [
    10_002, // the account's storage is used up
    10_005, // no server has room for a replica
    10_023, // the server's resources are used up
    10_026, // too many consumers in the account or the stream
    10_027, // too many streams in the account
    10_028, // memory storage is used up
    10_047, // file storage is used up
    10_053, // a stream limit is exceeded
    10_054, // max_msg_size
    10_074, // replicas without a cluster
    10_097, // the headers exceed 64 KiB
    10_113, // the account requires max_bytes for each stream
    10_117, // too many subjects to list
    10_120, // the account has no tier for this number of replicas
    10_121, // max_ack_pending
    10_122, // max_bytes of one stream
    10_125, // max_request_batch
    10_153, // inactive_threshold
    10_199, // too many messages in an atomic batch
  ],
  permission: [
    10_035, // the account is not known
    10_039, // the account may not use JetStream
    10_057, // messages of the stream may not be deleted
    10_109, // the stream is sealed
    10_110, // the stream may not be purged
  ],
  missing: [
    10_014, // no such consumer
    10_037, // no such message
    10_043, // no such sequence
    10_059, // no such stream
    10_149, // the consumer to update does not exist
  ],
  incompatible: [
    10_003, // bad request
    10_025, // invalid JSON
    10_052, // invalid stream settings; the description may name a limit
    10_076, // JetStream is off
    10_165, // invalid message ttl
    10_166, // message ttls are disabled
    10_174, // atomic batches are disabled
    10_177, // a header that a batch may not have
    10_185, // the API level is too low
    10_188, // message schedules are disabled
    10_189, // invalid schedule
    10_190, // invalid schedule target
    10_201, // the batch contains a message that is already stored
  ],
};

const VERDICTS = new Map(
  Object.entries(CODES).flatMap(([verdict, codes]) =>
    codes.map((code) => [code, verdict as Verdict]),
  ),
);

/** Two error codes cover several problems. This pattern recognizes a limit in their description. */
const LIMIT_IN_WORDS = /maximum|exceed|limit|larger then/i;

/**
 * Classifies a JetStream API error.
 * @param status the HTTP-like status, which decides for codes of newer servers that are not in the table
 */
export function classifyApiError(code: number, status: number, description: string): Verdict {
  if ((code === 10_077 || code === 10_052) && LIMIT_IN_WORDS.test(description)) {
    return description.includes("per subject") ? "conflict" : "limit"; // an earlier message holds the subject
  }
  return (
    VERDICTS.get(code) ?? (status >= 500 ? "passing" : status === 404 ? "missing" : "incompatible")
  );
}
